// Lets the command run on other distributions. packaging/link sends the calls of each NAME to its __wrap_NAME here.
#define _GNU_SOURCE
#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

// Only the newest versions of these three would need more than glibc 2.34 and GCC 11's libstdc++.
#ifdef __x86_64__
#define FIRST_GLIBC "GLIBC_2.2.5"
#else
#define FIRST_GLIBC "GLIBC_2.17"
#endif
__asm__(".symver older_hypot, hypot@" FIRST_GLIBC);
__asm__(".symver older_hypotf, hypotf@" FIRST_GLIBC);
__asm__(".symver older_wait, _ZNSt18condition_variable4waitERSt11unique_lockISt5mutexE@GLIBCXX_3.4.11");
double older_hypot(double, double);
float older_hypotf(float, float);
void older_wait(void *, void *);

#pragma GCC visibility push(hidden)
double hypot(double x, double y) { return older_hypot(x, y); }
float hypotf(float x, float y) { return older_hypotf(x, y); }
void _ZNSt18condition_variable4waitERSt11unique_lockISt5mutexE(void *condition, void *lock) { older_wait(condition, lock); }
#pragma GCC visibility pop

// expat salts its hash tables with this function, which came with glibc 2.36.
void __wrap_arc4random_buf(void *buffer, size_t size) {
    for (size_t filled = 0; filled < size;) {
        ssize_t count = getrandom((char *)buffer + filled, size - filled, 0);
        if (count < 0 && errno != EINTR) abort();
        if (count > 0) filled += count;
    }
}

#define SYSTEM_ZONES "/usr/share/zoneinfo/"

// Empty unless they stand in for the system's.
static char own_zones[PATH_MAX];

// Finds a file that packaging/bundle has put beside the command.
static bool find(const char *name, char path[PATH_MAX]) {
    char command[PATH_MAX] = "";
    char *slash = readlink("/proc/self/exe", command, PATH_MAX - 1) > 0 ? strrchr(command, '/') : NULL;
    if (slash) *slash = 0;
    if (slash && snprintf(path, PATH_MAX, "%s/../%s", command, name) < PATH_MAX && access(path, R_OK) == 0) return true;
    *path = 0;
    return false;
}

// The system's time zones and TLS roots come first, because they get updates.
static void prepare(void) {
    static const char *const roots[] = {"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt",
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem", NULL};
    char path[PATH_MAX];
    if (access(SYSTEM_ZONES "Europe", R_OK) != 0) find("share/dataprism/zoneinfo/", own_zones);
    if (find("lib/dataprism/mariadb", path)) setenv("MARIADB_PLUGIN_DIR", path, 0);
    if (!find("share/dataprism/ca-certificates.crt", path)) return;
    const char *const *root = roots;
    while (*root && access(*root, R_OK) != 0) root++;
    setenv("SSL_CERT_FILE", *root ? *root : path, 0);
}

// A constructor would be too early: Swift's runtime finds the arguments through `environ`, which setenv moves.
typedef int Main(int, char **, char **);
static Main *swift_main;
int __real___libc_start_main(Main *, int, char **, void *, void *, void *, void *);

static int prepared_main(int count, char **arguments, char **variables) {
    prepare();
    return swift_main(count, arguments, variables);
}

int __wrap___libc_start_main(Main *given, int count, char **arguments, void *init, void *fini, void *loader_fini, void *stack) {
    swift_main = given;
    return __real___libc_start_main(prepared_main, count, arguments, init, fini, loader_fini, stack);
}

static const char *moved(const char *path, char other[PATH_MAX]) {
    if (!*own_zones || strncmp(path, SYSTEM_ZONES, strlen(SYSTEM_ZONES)) != 0) return path;
    return snprintf(other, PATH_MAX, "%s%s", own_zones, path + strlen(SYSTEM_ZONES)) < PATH_MAX ? other : path;
}

// The calls with which TimeZones.swift reads the zones.
FILE *__real_fopen(const char *, const char *);
DIR *__real_opendir(const char *);
int __real_stat(const char *, struct stat *);

FILE *__wrap_fopen(const char *path, const char *mode) {
    char other[PATH_MAX];
    return __real_fopen(moved(path, other), mode);
}

DIR *__wrap_opendir(const char *path) {
    char other[PATH_MAX];
    return __real_opendir(moved(path, other));
}

int __wrap_stat(const char *path, struct stat *status) {
    char other[PATH_MAX];
    return __real_stat(moved(path, other), status);
}
