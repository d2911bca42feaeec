#pragma once
#include <stddef.h>
#include <stdint.h>
#include <xxhash.h>

// The same functions, inlined under other names: a call costs more than hashing a short key.
#define XXH_INLINE_ALL
// Swift compiles headers for size, and the library would then leave its own parts as calls.
#define XXH_NO_INLINE_HINTS 0
#include <xxhash.h>

/// It chooses the widest vectors at run time. Only some builds of the library have it.
__attribute__((weak)) uint64_t XXH3_64bits_withSeed_dispatch(const void *bytes, size_t length, uint64_t seed);

/// XXH3 uses vectors only beyond this length.
#define XXH3_SHORT_MAX 240

/// XXH3, 64 bits, seed 0: XXH3_64bits, inlined.
static inline uint64_t xxh3_inline(const void *bytes, size_t length) {
    if (length > XXH3_SHORT_MAX && XXH3_64bits_withSeed_dispatch) return XXH3_64bits_withSeed_dispatch(bytes, length, 0);
    return XXH3_64bits(bytes, length);
}

/// XXH3_64bits_withSeed, inlined.
static inline uint64_t xxh3_inline_seed(const void *bytes, size_t length, uint64_t seed) {
    if (length > XXH3_SHORT_MAX && XXH3_64bits_withSeed_dispatch) return XXH3_64bits_withSeed_dispatch(bytes, length, seed);
    return XXH3_64bits_withSeed(bytes, length, seed);
}

/// The same two for a length that is a constant. Only then is a copy at each call worth its room.
__attribute__((always_inline, flatten)) static inline uint64_t xxh3_fixed(const void *bytes, size_t length) {
    return XXH3_64bits(bytes, length);
}

__attribute__((always_inline, flatten)) static inline uint64_t xxh3_fixed_seed(const void *bytes, size_t length, uint64_t seed) {
    return XXH3_64bits_withSeed(bytes, length, seed);
}

/// Prefetches a cache line.
static inline void cache_prefetch(const void *address) { __builtin_prefetch(address, 0, 3); }
