// Charges the process's allocations before they are made, and serves those beyond its limit from a file.
// See docs/decisions/0100-memory-limit.md.
#define _GNU_SOURCE
#include "CMalloc.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <malloc.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/vfs.h>
#include <unistd.h>

enum {
    // Smaller blocks are not charged. The next measurement sees them.
    charged_bytes_min = 2 << 10,
    // A thread takes so much credit at a time. Smaller blocks share a chunk of the file.
    thread_bytes = 256 << 10,
    // The process is measured again after so many bytes at the latest.
    credit_max = 32 << 20,
    chunk_bytes = 1 << 20,
    owner_count = 1 << 16,
};

// Lies before each block in the file.
typedef struct {
    _Alignas(64) size_t size;
    uint32_t chunk;
    uint16_t owner;
} header;

// Of the first chunk of a run: how many chunks it has, and how many blocks. Both are 0 for a free chunk.
typedef struct {
    uint32_t length, blocks;
} run;

// The allocator that the process would use without this file.
static struct {
    void *(*malloc)(size_t);
    void (*free)(void *);
    void *(*realloc)(void *, size_t);
    void *(*memalign)(size_t, size_t);
    size_t (*usable_size)(void *);
} heap;

static memory_limits limits;
static int statm = -1, file = -1;
static _Atomic int64_t credit = INT64_MAX, outside, last_room = INT64_MAX;
static atomic_bool was_denied;

static _Thread_local struct {
    int64_t credit, allocations;
    bool is_admitted;
    uint16_t owner;
} thread __attribute__((tls_model("initial-exec")));

// Guards all that follows. The atomics may be read without it.
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static char *_Atomic base;
static _Atomic size_t mapped_bytes;
static run *runs;
static _Atomic int64_t file_bytes, owned[owner_count];
// The chunk that small blocks go to, and how much of it they have taken.
static int64_t open_chunk = -1;
static size_t open_bytes;

// MARK: Charging

void memory_limit(memory_limits given, int descriptor) {
    limits = given;
    file = descriptor;
    statm = openat(AT_FDCWD, "/proc/self/statm", O_RDONLY | O_CLOEXEC);
    credit = 0;
}

static int64_t own_bytes(void) {
    char text[128] = "", *rest = text;
    if (pread(statm, text, sizeof text - 1, 0) <= 0) return 0;
    strtoll(rest, &rest, 10);
    int64_t resident = strtoll(rest, &rest, 10);
    return (resident - strtoll(rest, NULL, 10)) * getpagesize();
}

bool memory_charge(size_t bytes) {
    int64_t size = (int64_t)MIN(bytes, (size_t)1 << 46);
    if (atomic_fetch_sub(&credit, size) >= size) return true;
    // Half of the room stays for blocks that were admitted and are not written yet.
    int64_t room = MIN(limits.own, limits.all - outside) - own_bytes();
    last_room = room;
    credit = MAX(0, MIN(room / 2 - size, credit_max));
    if (room / 2 < size) was_denied = true;
    return room / 2 >= size;
}

static inline bool is_admitted(size_t size) {
    if (size < charged_bytes_min) return true;
    if (size >= thread_bytes) return memory_charge(size);
    if ((thread.credit -= (int64_t)size) < 0) {
        thread.credit += thread_bytes;
        thread.is_admitted = memory_charge(thread_bytes);
    }
    return thread.is_admitted;
}

memory_limits memory_get_limits(void) { return limits; }
bool memory_is_short(void) { return last_room < limits.own / 2; }
bool memory_take_denial(void) { return atomic_exchange(&was_denied, false); }
int64_t memory_add_outside(int64_t bytes) { return outside += bytes; }
int64_t memory_thread_allocations(void) { return thread.allocations; }
void memory_set_owner(uint16_t owner) { thread.owner = owner; }
int64_t memory_overflow_bytes(void) { return file_bytes; }
int64_t memory_overflow_of(uint16_t owner) { return owned[owner]; }

// MARK: The file

static bool map_file(void) {
    if (runs) return true;
    // Gaps between runs take addresses, but no space.
    size_t bytes = 2 * (size_t)limits.overflow;
    char *mapping = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (mapping == MAP_FAILED) return false;
    if (!(runs = calloc(bytes / chunk_bytes, sizeof(run)))) {
        munmap(mapping, bytes);
        return false;
    }
    base = mapping;
    mapped_bytes = bytes;
    return true;
}

// The log needs the end of the disk.
static bool has_space(int64_t bytes) {
    struct statfs disk;
    if (file_bytes + bytes > limits.overflow || fstatfs(file, &disk) != 0) return false;
    return (double)disk.f_bavail * disk.f_frsize - bytes >= MIN(0x1p30, (double)disk.f_blocks * disk.f_frsize / 20);
}

// Pages that have not reached the disk yet never will.
static void discard(int64_t first, int64_t length) {
    fallocate(file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, first * chunk_bytes, length * chunk_bytes);
}

// The first chunk of a new run, or -1. It takes the space now, because a page that finds none would end the process.
static int64_t take_run(int64_t length) {
    if (!has_space(length * chunk_bytes) || !map_file()) return -1;
    int64_t first = 0, end = 0, count = (int64_t)(mapped_bytes / chunk_bytes);
    while (end < count && end - first < length) {
        if (runs[end].length == 0) end++;
        else first = end += runs[end].length;
    }
    if (end - first < length) return -1;
    if (posix_fallocate(file, first * chunk_bytes, length * chunk_bytes) != 0) {
        discard(first, length);
        return -1;
    }
    runs[first].length = (uint32_t)length;
    file_bytes += length * chunk_bytes;
    return first;
}

static void free_run(int64_t first) {
    if (first == open_chunk) open_chunk = -1;
    discard(first, runs[first].length);
    file_bytes -= (int64_t)runs[first].length * chunk_bytes;
    runs[first].length = 0;
}

void *memory_overflow(size_t size) {
    if (size > (size_t)limits.overflow) return NULL;
    int number = errno;
    // Loops may read a little beyond a block's end.
    size_t bytes = roundup(size, sizeof(header)) + 2 * sizeof(header), offset = 0;
    pthread_mutex_lock(&lock);
    bool is_small = bytes <= thread_bytes;
    if (is_small && (open_chunk < 0 || open_bytes + bytes > chunk_bytes)) {
        open_chunk = take_run(1);
        open_bytes = 0;
    }
    int64_t chunk = is_small ? open_chunk : take_run((int64_t)howmany(bytes, chunk_bytes));
    if (is_small) offset = (open_bytes += bytes) - bytes;
    if (chunk >= 0) runs[chunk].blocks++;
    pthread_mutex_unlock(&lock);
    errno = number;
    if (chunk < 0) return NULL;
    header *head = (header *)(base + chunk * chunk_bytes + offset);
    *head = (header){.size = size, .chunk = (uint32_t)chunk, .owner = thread.owner};
    owned[thread.owner] += (int64_t)size;
    return head + 1;
}

static inline bool is_in_file(const void *block) {
    size_t bytes = mapped_bytes;
    return (uintptr_t)block - (uintptr_t)base < bytes;
}

bool memory_is_overflow(const void *block) { return is_in_file(block); }

__attribute__((noinline)) static void free_in_file(void *block) {
    int number = errno;
    header head = ((header *)block)[-1];
    owned[head.owner] -= (int64_t)head.size;
    pthread_mutex_lock(&lock);
    if (--runs[head.chunk].blocks == 0) {
        if (head.chunk == open_chunk) open_bytes = 0;
        else free_run(head.chunk);
    }
    pthread_mutex_unlock(&lock);
    errno = number;
}

void memory_release_overflow(void) {
    pthread_mutex_lock(&lock);
    if (open_chunk >= 0 && runs[open_chunk].blocks == 0) free_run(open_chunk);
    pthread_mutex_unlock(&lock);
    if (mapped_bytes > 0) madvise(base, mapped_bytes, MADV_DONTNEED);
}

// MARK: In place of the C library's functions, in the whole process

// The first call comes before there is a second thread.
__attribute__((noinline)) static void find_heap(void) {
    heap.free = dlsym(RTLD_NEXT, "free");
    heap.realloc = dlsym(RTLD_NEXT, "realloc");
    heap.memalign = dlsym(RTLD_NEXT, "memalign");
    heap.usable_size = dlsym(RTLD_NEXT, "malloc_usable_size");
    heap.malloc = dlsym(RTLD_NEXT, "malloc");
}

#define HEAP (*(__builtin_expect(heap.malloc == NULL, 0) ? find_heap(), &heap : &heap))

void *memory_uncharged(size_t size) { return HEAP.malloc(size); }

// Without room in the file, the block comes from the heap after all. The limit leaves some room for that.
__attribute__((noinline)) static void *charged(size_t size) {
    void *block = is_admitted(size) ? NULL : memory_overflow(size);
    return block ? block : HEAP.malloc(size);
}

void *malloc(size_t size) {
    thread.allocations++;
    return size < charged_bytes_min && heap.malloc ? heap.malloc(size) : charged(size);
}

void free(void *block) {
    if (is_in_file(block)) free_in_file(block);
    else if (block) HEAP.free(block);
}

size_t malloc_usable_size(void *block) { return is_in_file(block) ? ((header *)block)[-1].size : HEAP.usable_size(block); }

void *realloc(void *block, size_t size) {
    size_t old = malloc_usable_size(block);
    void *moved;
    if (is_in_file(block)) {
        if (size <= old && size > old / 2) return block;
        if (!(moved = malloc(size))) return NULL;
    } else if (size <= old || is_admitted(size - old) || !(moved = memory_overflow(size))) {
        return HEAP.realloc(block, size);
    }
    if (block) memcpy(moved, block, MIN(old, size));
    free(block);
    return moved;
}

void *aligned_alloc(size_t alignment, size_t size) {
    thread.allocations++;
    void *block = alignment > sizeof(header) || is_admitted(size) ? NULL : memory_overflow(size);
    return block ? block : HEAP.memalign(alignment, size);
}

int posix_memalign(void **result, size_t alignment, size_t size) {
    if (alignment < sizeof(void *) || !powerof2(alignment)) return EINVAL;
    void *block = aligned_alloc(alignment, size);
    if (block) *result = block;
    return block ? 0 : ENOMEM;
}
