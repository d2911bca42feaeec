// Preloaded into the tests' broker. It removes two habits that Kafka does not have, each of which takes a core:
// - It answers an empty fetch at once, whatever fetch.wait.max.ms says, so a waiting reader asks thousands of times a second.
// - After any write, it saves all its topics again. Only NO_AUTOSAVE ends that, for brokers that start only once.
#define _GNU_SOURCE
#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// Each connection has its own thread. An answer is held back if, behind its length and number, it has the bytes of the three before.
// Their order does not count, because clients rotate their partitions. Very short and long answers are no empty fetches.
ssize_t send(int socket, const void *bytes, size_t count, int flags) {
    static __thread size_t last, repeats;
    if (count > 8) {
        size_t sum = 0;
        for (size_t at = 8; count > 48 && count < 8192 && at < count; at++) sum += 256 + ((const unsigned char *)bytes)[at];
        repeats = sum && sum == last ? repeats + 1 : 0;
        last = sum;
        if (repeats >= 3) poll(NULL, 0, 5);
    }
    return sendto(socket, bytes, count, flags, NULL, 0);
}

int clock_nanosleep(clockid_t clock, int flags, const struct timespec *time, struct timespec *rest) {
    char name[16];
    while (getenv("NO_AUTOSAVE") && prctl(PR_GET_NAME, name) == 0 && !strcmp(name, "autosave")) pause();
    return syscall(SYS_clock_nanosleep, clock, flags, time, rest) ? errno : 0;
}

int nanosleep(const struct timespec *time, struct timespec *rest) { return clock_nanosleep(CLOCK_MONOTONIC, 0, time, rest) ? -1 : 0; }
