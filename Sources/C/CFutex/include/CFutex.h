#pragma once
// Waits for a word of memory that several processes share. The system call is variadic, so Swift cannot call it.
#include <stdint.h>

/// Sleeps until somebody wakes the word, for at most this many milliseconds. Returns at once if the word is no longer
/// `expected`.
void futex_wait(const void *word, uint32_t expected, int32_t milliseconds);

/// Wakes everybody who waits for the word.
void futex_wake_all(const void *word);
