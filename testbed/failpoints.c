/* Failpoints for an unchanged build. Preload this library, and name a file in DATAPRISM_FAILPOINTS. The file has
 * RULE_BYTES bytes: one rule, then zeros. It may change while the process runs.
 *
 *   snapshot.rename.after=kill@3    kill, pause or error: once, at the third hit
 *   *.sync.before=slow@200          each hit takes 200 ms
 *   snapshot.*.before=hang@1        each hit waits until the rule changes
 *   snapshot.*.before=fail@1        each hit fails
 *   log.sync.before=skip@1          each call is left out, and seems to succeed
 *   clock.read.after=shift@-3600    the wall clock is off by so many seconds
 *
 * A point is KIND.CALL.before or KIND.CALL.after. When a rule first acts, "failpoint: RULE" goes to standard error.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum { RULE_BYTES = 128 };
typedef enum { GO_ON, FAIL, SKIP } Outcome;
typedef struct { const char *kind, *call; } Point;

static const char *rule_file;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static char counted_rule[RULE_BYTES];
static long hits;
/* Under the present rule, the last file of a snapshot got its name. One of the next appends is its manifest. */
static atomic_bool manifest_is_due;
static _Thread_local long clock_shift;

#define REAL(name) ({ static void *_Atomic found; if (!found) found = dlsym(RTLD_NEXT, #name); (typeof(&name))found; })

__attribute__((constructor)) static void map_rule(void) {
    const char *path = getenv("DATAPRISM_FAILPOINTS");
    if (!path) return;
    int file = open(path, O_RDONLY | O_CLOEXEC);
    void *mapped = mmap(NULL, RULE_BYTES, PROT_READ, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) {
        dprintf(2, "DATAPRISM_FAILPOINTS must name a file that can be read, not %s\n", path);
        _exit(78);
    }
    close(file);
    rule_file = mapped;
}

static bool is_armed(void) { return rule_file && *(const volatile char *)rule_file; }
static bool is(const char *a, const char *b) { return strcmp(a, b) == 0; }

static Outcome hit(Point point, const char *when) {
    char rule[RULE_BYTES] = "", pattern[64], action[16], name[64];
    long number;
    memcpy(rule, rule_file, RULE_BYTES - 1);
    if (sscanf(rule, "%63[^=]=%15[^@]@%ld", pattern, action, &number) != 3) return GO_ON;
    snprintf(name, sizeof name, "%s.%s.%s", point.kind, point.call, when);

    pthread_mutex_lock(&lock);
    if (!is(rule, counted_rule)) {
        strcpy(counted_rule, rule);
        hits = 0;
        manifest_is_due = false;
    }
    bool appends = is(point.kind, "broker") || (is(point.kind, "log") && is(point.call, "sync"));
    if (appends && manifest_is_due && strstr(pattern, "manifest.")) {
        snprintf(name, sizeof name, "manifest.append.%s", when);
    }
    long count = fnmatch(pattern, name, 0) == 0 ? ++hits : 0;
    pthread_mutex_unlock(&lock);

    bool lasts = is(action, "slow") || is(action, "skip") || is(action, "shift") || is(action, "hang") || is(action, "fail");
    if (!count || (!lasts && count != number)) return GO_ON;
    if (!lasts || count == 1) dprintf(2, "failpoint: %s\n", rule);
    if (is(action, "kill")) raise(SIGKILL);
    if (is(action, "pause")) raise(SIGSTOP);
    if (is(action, "slow")) usleep(number * 1000);
    while (is(action, "hang") && strncmp(rule, rule_file, RULE_BYTES - 1) == 0) usleep(10000);
    if (is(action, "shift")) clock_shift = number;
    return is(action, "error") || is(action, "fail") ? FAIL : is(action, "skip") ? SKIP : GO_ON;
}

/* Which point a call is. The names of the folders are those of system.py. */

static Point at_path(const char *path, const char *call) {
    if (strstr(path, "/log.sqlite")) return (Point){"log", call};
    if (strstr(path, "/disk/snapshots")) return (Point){"snapshot", call};
    if (strstr(path, "/disk/sinks")) return (Point){"sink", call};
    if (strstr(path, "socket:") == path) return (Point){"peer", "send"};
    return (Point){"other", call};
}

static Point at_file(int file, const char *call) {
    char link[32], path[PATH_MAX] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    return at_path(readlink(link, path, sizeof path - 1) < 0 ? "" : path, call);
}

static bool has(const struct iovec *parts, int count, const char *text) {
    for (int i = 0; i < count; i++) {
        if (memmem(parts[i].iov_base, parts[i].iov_len, text, strlen(text))) return true;
    }
    return false;
}

static Point at_output(int file, const struct iovec *parts, int count) {
    if (file == 2 && has(parts, count, "generation begins")) return (Point){"generation", "begin"};
    Point point = at_file(file, "write");
    if (!is(point.kind, "peer")) return point;
    if (has(parts, count, "\"repeated\":")) return (Point){"acknowledgement", "send"};
    return has(parts, count, "HTTP/1.1 ") ? (Point){"answer", "send"} : point;
}

/* A snapshot's last file is TERM-RUN-EPOCH.state. Those of workers have one more number. */
static int renamed(const char *path, int result) {
    const char *name = is_armed() ? strstr(path, "/disk/snapshots/") : NULL;
    char next = 0;
    if (name && sscanf(strrchr(name, '/'), "/%*d-%*[^-]-%*d%c", &next) == 1 && next == '.') manifest_is_due = true;
    return result;
}

/* The calls. */

static int fail(Point point) {
    errno = is(point.call, "send") ? ECONNRESET : EIO;
    return -1;
}

#define AROUND(where, call)                                \
    if (!is_armed()) return call;                          \
    Point point = where;                                   \
    Outcome before = hit(point, "before");                 \
    if (before != GO_ON) return before == SKIP ? 0 : fail(point); \
    ssize_t result = call;                                 \
    if (result < 0) return result;                         \
    return hit(point, "after") == FAIL ? fail(point) : result

int fsync(int file) { AROUND(at_file(file, "sync"), REAL(fsync)(file)); }
int fdatasync(int file) { AROUND(at_file(file, "sync"), REAL(fdatasync)(file)); }
int rename(const char *from, const char *to) { AROUND(at_path(to, "rename"), renamed(to, REAL(rename)(from, to))); }
/* Either call gives a finished file its name. */
int link(const char *from, const char *to) { AROUND(at_path(to, "rename"), renamed(to, REAL(link)(from, to))); }
int unlink(const char *path) { AROUND(at_path(path, "unlink"), REAL(unlink)(path)); }

ssize_t pread(int file, void *bytes, size_t count, off_t place) {
    AROUND(at_file(file, "read"), REAL(pread)(file, bytes, count, place));
}

ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t place) {
    AROUND(at_file(file, "write"), REAL(pwrite64)(file, bytes, count, place));
}

ssize_t write(int file, const void *bytes, size_t count) {
    struct iovec part = {(void *)bytes, count};
    AROUND(at_output(file, &part, 1), REAL(write)(file, bytes, count));
}

ssize_t writev(int file, const struct iovec *parts, int count) {
    AROUND(at_output(file, parts, count), REAL(writev)(file, parts, count));
}

/* Only librdkafka sends this way. */
ssize_t sendmsg(int file, const struct msghdr *message, int flags) {
    AROUND(((Point){"broker", "send"}), REAL(sendmsg)(file, message, flags));
}

/* Libraries keep the true time: they hand it back to the kernel as the end of a wait. */
int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = REAL(clock_gettime)(clock, time);
    if (result || clock != CLOCK_REALTIME || !is_armed() || strncmp(rule_file, "clock.", 6)) return result;
    struct dl_find_object caller, program;
    if (_dl_find_object(__builtin_return_address(0), &caller)) return 0;
    if (_dl_find_object((void *)getauxval(AT_ENTRY), &program)) return 0;
    if (caller.dlfo_link_map != program.dlfo_link_map) return 0;
    clock_shift = 0;
    hit((Point){"clock", "read"}, "after");
    time->tv_sec += clock_shift;
    return 0;
}

/* Exit handlers race with a node's threads, and crash it now and then. This one does so every time. */
__attribute__((destructor)) static void refuse_exit_handlers(void) { abort(); }
