/* In a process that loads it with LD_PRELOAD, a write to a full disk fails only after two seconds. */
#define _GNU_SOURCE
#include <errno.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t write(int file, const void *bytes, size_t size) {
    ssize_t written = syscall(SYS_write, file, bytes, size);
    if (written < 0 && errno == ENOSPC) {
        sleep(2);
        errno = ENOSPC;
    }
    return written;
}
