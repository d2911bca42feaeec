#pragma once
// The allocator's limits, mremap, whose arguments are variadic, and memmem: what Swift's Glibc module leaves out. The system's headers stay
// in the implementation, where _GNU_SOURCE changes nobody else's definitions.
#include <stddef.h>

/// Sets the size from which a block is a separate mapping, and how much free memory the allocator keeps at the end of a
/// thread's heap. Returns 1, or 0 if the allocator refuses.
int memory_set_limits(int mapped_bytes_min, int kept_bytes_max);

/// Makes the calling thread's heap keep this much free memory, at most 48 MiB, until the returned block, which lies
/// behind it, is freed. The memory is not used before it is needed. NULL if there is no room.
void *memory_reserve(size_t bytes);

/// Grows or shrinks the mapping to `size` bytes by moving page tables; MAP_FAILED if there is no room.
void *memory_remap(void *mapping, size_t old_size, size_t size);

/// Gives the free pages of all heaps back to the kernel, except for those that they keep at their ends.
void memory_give_back(void);

/// Brings a small value into the cache. A processor may drop a prefetch when it has many, but not a read.
static inline void memory_touch(const void *value, size_t size) {
    (void)((const volatile char *)value)[0];
    (void)((const volatile char *)value)[size - 1];
}

/// Where the part begins first; NULL if it does not occur. The time does not grow with the part's length.
const void *memory_find(const void *bytes, size_t size, const void *part, size_t part_size);
