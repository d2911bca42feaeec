#define _GNU_SOURCE
#include "plugin_host.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <unistd.h>

int dp_spawn_host(char *const *arguments, char *const *environment, int link, pid_t *pid, int *lifeline) {
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) return errno;
    // Above 4, so that the first copy below cannot overwrite it.
    const int watched = fcntl(ends[0], F_DUPFD_CLOEXEC, 5);
    int error = watched < 0 ? errno : 0;
    close(ends[0]);

    posix_spawn_file_actions_t files;
    posix_spawn_file_actions_init(&files);
    posix_spawn_file_actions_adddup2(&files, link, 3);
    posix_spawn_file_actions_adddup2(&files, watched, 4);
    posix_spawn_file_actions_addclosefrom_np(&files, 5);
    posix_spawn_file_actions_addopen(&files, 0, "/dev/null", O_RDONLY, 0);
    posix_spawn_file_actions_adddup2(&files, 2, 1);

    posix_spawnattr_t settings;
    sigset_t signals;
    posix_spawnattr_init(&settings);
    sigemptyset(&signals);
    posix_spawnattr_setsigmask(&settings, &signals);
    sigfillset(&signals);
    posix_spawnattr_setsigdefault(&settings, &signals);
    posix_spawnattr_setflags(&settings, POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF);

    if (error == 0) error = posix_spawnp(pid, arguments[0], &files, &settings, arguments, environment);
    posix_spawnattr_destroy(&settings);
    posix_spawn_file_actions_destroy(&files);
    if (error == 0) {
        fcntl(watched, F_SETOWN, -*pid);
        fcntl(watched, F_SETSIG, SIGKILL);
        fcntl(watched, F_SETFL, O_ASYNC);
        *lifeline = ends[1];
    } else {
        close(ends[1]);
    }
    if (watched >= 0) close(watched);
    return error;
}
