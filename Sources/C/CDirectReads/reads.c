#define _GNU_SOURCE
#include "CDirectReads.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <unistd.h>

// The kernel takes milliseconds to end a context. So those that are not in use wait here for the next reader.
enum { idle_contexts_max = 256 };
static aio_context_t idle_contexts[idle_contexts_max];
static int idle_count;
static pthread_mutex_t idle_lock = PTHREAD_MUTEX_INITIALIZER;

// Returns 0 if the kernel gives none.
static aio_context_t take_context(void) {
    pthread_mutex_lock(&idle_lock);
    aio_context_t context = idle_count > 0 ? idle_contexts[--idle_count] : 0;
    pthread_mutex_unlock(&idle_lock);
    return context != 0 || syscall(SYS_io_setup, direct_reads_max, &context) == 0 ? context : 0;
}

static void give_back(aio_context_t context) {
    pthread_mutex_lock(&idle_lock);
    const bool is_kept = idle_count < idle_contexts_max;
    if (is_kept) idle_contexts[idle_count++] = context;
    pthread_mutex_unlock(&idle_lock);
    if (!is_kept) syscall(SYS_io_destroy, context);
}

int direct_open(int descriptor) {
    char path[32];
    snprintf(path, sizeof path, "/proc/self/fd/%d", descriptor);
    return open(path, O_RDONLY | O_DIRECT | O_CLOEXEC);
}

bool direct_read(int descriptor, const direct_range *ranges, int count) {
    const aio_context_t context = take_context();
    if (context == 0) return false;
    struct iocb requests[direct_reads_max], *list[direct_reads_max];
    for (int index = 0; index < count; index++) {
        requests[index] = (struct iocb){
            .aio_data = ranges[index].count,
            .aio_lio_opcode = IOCB_CMD_PREAD,
            .aio_fildes = (uint32_t)descriptor,
            .aio_buf = (uintptr_t)ranges[index].target,
            .aio_nbytes = ranges[index].count,
            .aio_offset = ranges[index].offset,
        };
        list[index] = &requests[index];
    }
    long waiting = syscall(SYS_io_submit, context, (long)count, list);
    bool is_whole = waiting == count;
    while (waiting > 0) {
        struct io_event events[direct_reads_max];
        const long done = syscall(SYS_io_getevents, context, waiting, waiting, events, NULL);
        if (done < 0 && errno == EINTR) continue;
        if (done < 0) {
            // This waits for the reads that are under way.
            syscall(SYS_io_destroy, context);
            return false;
        }
        for (long index = 0; index < done; index++) is_whole &= events[index].res == (int64_t)events[index].data;
        waiting -= done;
    }
    give_back(context);
    return is_whole;
}
