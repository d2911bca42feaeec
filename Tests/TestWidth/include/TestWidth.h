// Lets four tests run at a time, also under plain `swift test`. It runs before main.
// If all began at once, those that compute would hold all threads, and the nodes of the others would reach their own time-outs.
void limit_test_width(void);
