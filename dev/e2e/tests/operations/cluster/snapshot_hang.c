/* In a process that loads it with LD_PRELOAD, the file for a snapshot of another member is never created. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

int open64(const char *path, int flags, ...) {
    int (*open_file)(const char *, int, ...) = dlsym(RTLD_NEXT, "open64");
    if (!(flags & O_CREAT)) return open_file(path, flags, 0600);
    if (strstr(path, ".snap.part")) {
        fputs("the disk hangs\n", stderr);
        for (;;) pause();
    }
    va_list arguments;
    va_start(arguments, flags);
    int mode = va_arg(arguments, int);
    va_end(arguments);
    return open_file(path, flags, mode);
}
