/* Kills a process that loads it with LD_PRELOAD, before its step number $KILL_AT.
 *
 * A step is a call that creates, renames or removes a name, or makes a file durable. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <unistd.h>

static atomic_long steps_count;

#define STEP(name, parameters, arguments)                                           \
    int name parameters {                                                           \
        int (*call) parameters = dlsym(RTLD_NEXT, #name);                           \
        if (++steps_count == atol(getenv("KILL_AT"))) kill(getpid(), SIGKILL);      \
        return call arguments;                                                      \
    }

STEP(fsync, (int file), (file))
STEP(fdatasync, (int file), (file))
STEP(mkdir, (const char *path, mode_t mode), (path, mode))
STEP(rename, (const char *from, const char *to), (from, to))
STEP(unlink, (const char *path), (path))
STEP(unlinkat, (int folder, const char *path, int flags), (folder, path, flags))
