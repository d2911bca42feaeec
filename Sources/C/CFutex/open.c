// Keeps libdispatch from ending a process that is at its limit of open files. See docs/decisions/0058-open-files.md.
#undef _FORTIFY_SOURCE
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdbool.h>
#include <string.h>

// The call of _dispatch_workq_count_runnable_workers.
static bool is_look_at_thread(const char *path, int flags) {
    return flags == (O_RDONLY | O_NONBLOCK) && strncmp(path, "/proc/", 6) == 0 &&
           strcmp(path + 6 + strspn(path + 6, "0123456789"), "/stat") == 0;
}

// Takes the place of the C library's function in the whole process.
int open(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    mode_t mode = (flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE ? va_arg(rest, mode_t) : 0;
    va_end(rest);
    int file = openat(AT_FDCWD, path, flags, mode);
    // libdispatch traps if it cannot open the file, but goes on if it cannot read it. No descriptor has this number.
    if (file < 0 && (errno == EMFILE || errno == ENFILE) && is_look_at_thread(path, flags)) return INT_MAX;
    return file;
}
