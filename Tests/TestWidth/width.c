#include "TestWidth.h"

#include <stdlib.h>

__attribute__((constructor)) void limit_test_width(void) {
#ifdef DEBUG
    // Plain `swift test` has all tests in one process. Those that compute would keep the threads from those with timers.
    const char *width = "1";
#else
    const char *width = "4";
#endif
    setenv("SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH", width, 0);
}
