/* Delays the syncs of a process that loads it with LD_PRELOAD.
 *
 * The file $SYNC_DELAY contains the delay in milliseconds. It is read again while a sync waits, so that a disk that
 * hangs can recover. Without the file there is no delay. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static long delay_ms(void) {
    const char *path = getenv("SYNC_DELAY");
    FILE *file = path ? fopen(path, "re") : NULL;
    long delay = 0;
    if (file) {
        if (fscanf(file, "%ld", &delay) != 1) delay = 0;
        fclose(file);
    }
    return delay;
}

static void wait_for_disk(void) {
    for (long waited_ms = 0; waited_ms < delay_ms(); waited_ms += 5) usleep(5000);
}

#define DELAYED(name)                                          \
    int name(int file) {                                       \
        int (*sync_file)(int) = dlsym(RTLD_NEXT, #name);       \
        wait_for_disk();                                       \
        return sync_file(file);                                \
    }

DELAYED(fsync)
DELAYED(fdatasync)
