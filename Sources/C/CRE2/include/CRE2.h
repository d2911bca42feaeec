#pragma once
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

// Compiled regular expressions of RE2. All functions may be called from any thread, with the regexes that the thread has got.

typedef struct dp_regex dp_regex;

// How a pattern is compiled; the bits may be combined.
enum {
    DP_REGEX_FOLD_CASE = 1,  // letters match in either case
    DP_REGEX_LONGEST = 2,    // the leftmost-longest match (POSIX) instead of the leftmost-first (Perl)
};

// The most compiled patterns that a thread keeps. Beyond that, the one used longest ago is dropped.
#define DP_REGEX_CACHE_MAX 64
// The most memory for one pattern's programs and automata.
#define DP_REGEX_MEMORY_MAX (8 << 20)

// The pattern (RE2's syntax, UTF-8) from the calling thread's cache, compiled if it is not there; it stays valid until it is
// released. NULL if it is none: `error` is then RE2's error code (RE2::ErrorCode), at most `message_size` bytes of whose
// text, with a final 0, are written to `message`.
const dp_regex *dp_regex_get(const char *pattern, size_t length, int options, int *error, char *message, size_t message_size);

// Gives a regex back, on the thread that got it.
void dp_regex_release(const dp_regex *regex);

// Groups of the pattern, without the whole match.
int dp_regex_groups(const dp_regex *regex);

// Finds the first match that starts at `from` or later. Writes start and end of the whole match and of groups up to
// `count - 1` to `spans` (2 × count; −1, −1 for a group that took no part). Returns 0 if there is no match.
int dp_regex_match(const dp_regex *regex, const char *text, size_t length, size_t from, int32_t *spans, int count);

// The end of the longest match of one part of the pattern that starts at `from` and ends at `to` or before; −1 if there
// is none. The part is compiled with these options when its number is first used, and kept with the regex.
ptrdiff_t dp_regex_reach(const dp_regex *regex, int part, const char *pattern, size_t pattern_length, int options, const char *text,
                         size_t length, size_t from, size_t to);

#ifdef __cplusplus
}
#endif
