#ifndef DATAPRISM_PLUGIN_HOST_H
#define DATAPRISM_PLUGIN_HOST_H

#include <sys/types.h>

typedef struct {
    const char *path;
    const unsigned char *text;
} DPPythonFile;

/// The files of python/src that run a plug-in. The first one starts the others. The list ends with NULL.
const DPPythonFile *dp_python_files(void);

/// Starts a program in a process group of its own, with `link` as descriptor 3, and its output on standard error.
/// The kernel kills the group when `*lifeline` is closed, so also when this process ends in any way. Returns 0 or an errno.
int dp_spawn_host(char *const *arguments, char *const *environment, int link, pid_t *pid, int *lifeline);

#endif
