#pragma once
// The allocator's limits, mremap, whose arguments are variadic, and memmem: what Swift's Glibc module leaves out. The system's headers stay
// in the implementation, where _GNU_SOURCE changes nobody else's definitions.
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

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

// MARK: The process's limit. ProcessMemory.swift explains these.

typedef struct {
    /// Bytes of the process, of the process and its children, and of the overflow file.
    int64_t own, all, overflow;
} memory_limits;

/// Call it once. `descriptor` is an empty file.
void memory_limit(memory_limits limits, int descriptor);
memory_limits memory_get_limits(void);
/// Whether the process may take so many more bytes.
bool memory_charge(size_t bytes);
/// A block from the heap, whatever the limit says.
void *memory_uncharged(size_t size);
bool memory_is_short(void);
/// Whether a charge was denied since the last call.
bool memory_take_denial(void);
int64_t memory_add_outside(int64_t bytes);
void memory_set_owner(uint16_t owner);

/// A block in the overflow file, which `free` takes. NULL if there is no room.
void *memory_overflow(size_t size);
bool memory_is_overflow(const void *block);
int64_t memory_overflow_bytes(void);
int64_t memory_overflow_of(uint16_t owner);
/// Takes the file's pages out of the process. They come back when they are used.
void memory_release_overflow(void);

/// How often the calling thread has called malloc.
int64_t memory_thread_allocations(void);
