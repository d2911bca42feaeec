// Prints how many pages a second the disk reads at random from a file, past the kernel's cache: disk FILE DEPTH
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (double)time.tv_sec + (double)time.tv_nsec / 1e9;
}

int main(int argc, char **argv) {
    if (argc != 3) return 2;
    int file = open(argv[1], O_RDONLY | O_DIRECT), depth = atoi(argv[2]);
    aio_context_t context = 0;
    if (file < 0 || fsync(file) || syscall(SYS_io_setup, depth, &context)) return perror(argv[1]), 1;
    long pages = lseek(file, 0, SEEK_END) / 4096, count = 0, ready = depth;
    struct iocb reads[depth], *next[depth];
    struct io_event events[depth];
    for (int i = 0; i < depth; i++) {
        reads[i] = (struct iocb){.aio_fildes = file, .aio_buf = (size_t)aligned_alloc(4096, 4096), .aio_nbytes = 4096};
        next[i] = reads + i;
    }
    double began = now();
    for (; now() - began < 2; count += ready) {
        for (int i = 0; i < ready; i++) next[i]->aio_offset = random() % pages * 4096;
        if (syscall(SYS_io_submit, context, ready, next) != ready) return perror("io_submit"), 1;
        ready = syscall(SYS_io_getevents, context, 1, depth, events, NULL);
        for (int i = 0; i < ready; i++) next[i] = (struct iocb *)events[i].obj;
    }
    printf("%.0f\n", (double)count / (now() - began));
}
