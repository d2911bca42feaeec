// Subscribes so many times to a view, and pushes records one by one. For each push it prints the microseconds until the
// middle subscriber and the last one had its event. Usage: subscribers PORT SUBSCRIBERS PUSHES
//
// The times are those at which the kernel delivered the bytes, and the sockets are read afterwards. So this client's own work,
// which real subscribers do on their own machines, neither counts nor takes the node's cores.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

static void require(int is_true, const char *what) {
    if (is_true) return;
    perror(what);
    exit(1);
}

static double microseconds(struct timespec time) { return time.tv_sec * 1e6 + time.tv_nsec / 1e3; }

static int connected(int port) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    struct timeval patience = {.tv_sec = 60};
    int on = 1, fd = socket(AF_INET, SOCK_STREAM, 0);
    require(fd >= 0 && connect(fd, (struct sockaddr *)&address, sizeof address) == 0, "connect");
    require(setsockopt(fd, SOL_SOCKET, SO_TIMESTAMPNS, &on, sizeof on) == 0, "SO_TIMESTAMPNS");
    require(setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience) == 0, "SO_RCVTIMEO");
    return fd;
}

static void say(int fd, const char *text) { require(write(fd, text, strlen(text)) == (ssize_t)strlen(text), "write"); }

// Reads until the text has come. Returns when its last bytes arrived.
static double await(int fd, const char *wanted) {
    char text[4096], control[CMSG_SPACE(sizeof(struct timespec))];
    for (size_t length = 0;;) {
        struct iovec room = {text + length, sizeof text - length};
        struct msghdr message = {.msg_iov = &room, .msg_iovlen = 1, .msg_control = control, .msg_controllen = sizeof control};
        ssize_t count = recvmsg(fd, &message, 0);
        require(count > 0, wanted);
        length += count;
        if (!memmem(text, length, wanted, strlen(wanted))) continue;
        struct timespec time;
        clock_gettime(CLOCK_REALTIME, &time);
        if (CMSG_FIRSTHDR(&message)) memcpy(&time, CMSG_DATA(CMSG_FIRSTHDR(&message)), sizeof time);
        return microseconds(time);
    }
}

static int ascending(const void *a, const void *b) { return (*(double *)a > *(double *)b) - (*(double *)a < *(double *)b); }

int main(int argc, char **argv) {
    require(argc == 4, "usage: subscribers PORT SUBSCRIBERS PUSHES");
    int port = atoi(argv[1]), count = atoi(argv[2]), pushes = atoi(argv[3]);
    struct rlimit files;
    getrlimit(RLIMIT_NOFILE, &files);
    files.rlim_cur = files.rlim_max;
    setrlimit(RLIMIT_NOFILE, &files);
    int pusher = connected(port), *sockets = calloc(count, sizeof *sockets);
    double *times = calloc(count, sizeof *times);
    for (int index = 0; index < count; index++) {
        sockets[index] = connected(port);
        say(sockets[index], "GET /views/newest/changes HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n");
        await(sockets[index], "\nid: ");
    }
    for (int push = 0; push < pushes; push++) {
        struct timespec began;
        clock_gettime(CLOCK_REALTIME, &began);
        char record[64], request[256], wanted[64];
        long mark = (long)microseconds(began);
        snprintf(record, sizeof record, "{\"mark\":%ld}", mark);
        snprintf(wanted, sizeof wanted, "\"mark\":%ld", mark);
        snprintf(request, sizeof request, "POST /topics/marks/records HTTP/1.1\r\nHost: 127.0.0.1\r\n"
                 "Content-Type: application/x-ndjson\r\nContent-Length: %zu\r\n\r\n%s", strlen(record), record);
        say(pusher, request);
        usleep(50000);
        await(pusher, "\"token\"");
        for (int index = 0; index < count; index++) times[index] = await(sockets[index], wanted) - microseconds(began);
        qsort(times, count, sizeof *times, ascending);
        printf("%.0f %.0f\n", times[count / 2], times[count - 1]);
    }
}
