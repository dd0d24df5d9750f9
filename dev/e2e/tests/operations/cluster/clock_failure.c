/* Lets the clock fail once in a process that loads it with LD_PRELOAD. Rust's standard library panics then.
 *
 * It fails in the thread with the name "backup", when the file $CLOCK_FAILURE exists, and removes the file. */
#define _GNU_SOURCE
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    char thread[16] = "";
    const char *path = clock == CLOCK_REALTIME ? getenv("CLOCK_FAILURE") : NULL;
    if (path && prctl(PR_GET_NAME, thread) == 0 && strcmp(thread, "backup") == 0 && unlink(path) == 0) {
        errno = EINVAL;
        return -1;
    }
    /* Not through dlsym: that allocates, and the allocator reads the clock. */
    return syscall(SYS_clock_gettime, clock, time);
}
