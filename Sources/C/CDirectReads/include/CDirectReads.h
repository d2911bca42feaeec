#pragma once
// Many reads with one system call, past the kernel's cache. The calls are variadic, so Swift cannot make them.
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { direct_reads_max = 128 };

/// All three are multiples of 4096.
typedef struct {
    int64_t offset;
    size_t count;
    void *target;
} direct_range;

/// Opens the same file again, for `direct_read`. Returns -1 if its file system cannot be read past the cache.
int direct_open(int descriptor);

/// Reads at most `direct_reads_max` ranges, and returns whether all have come whole. No read is under way afterwards.
bool direct_read(int descriptor, const direct_range *ranges, int count);
