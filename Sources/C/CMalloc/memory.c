#define _GNU_SOURCE
#include "CMalloc.h"

#include <malloc.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

int memory_set_limits(int mapped_bytes_min, int kept_bytes_max) {
    return mallopt(M_MMAP_THRESHOLD, mapped_bytes_min) == 1 && mallopt(M_TRIM_THRESHOLD, kept_bytes_max) == 1;
}

void *memory_reserve(size_t bytes) {
    // For blocks that are not separate mappings. A heap ends at 64 MiB.
    enum { block_bytes = 1 << 20, blocks_max = 48 };
    void *blocks[blocks_max];
    size_t count = 0;
    // If the limits are not set yet, this teaches the allocator to take such blocks from the heap.
    free(memory_uncharged(2 * block_bytes));
    while (count < blocks_max && count * block_bytes < bytes && (blocks[count] = memory_uncharged(block_bytes)) != NULL) count++;
    // A new small block could lie in any gap. This one stays at the end.
    void *end = count > 0 ? realloc(blocks[--count], 64) : NULL;
    while (count > 0) free(blocks[--count]);
    return end;
}

void *memory_remap(void *mapping, size_t old_size, size_t size) {
    return mremap(mapping, old_size, size, MREMAP_MAYMOVE);
}

void memory_give_back(void) { malloc_trim(0); }

const void *memory_find(const void *bytes, size_t size, const void *part, size_t part_size) {
    return memmem(bytes, size, part, part_size);
}
