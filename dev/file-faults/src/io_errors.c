/* Fails file operations with EIO in a process that loads it with LD_PRELOAD.
 *
 * It counts the operations below $EIO_BELOW, and fails the numbers $EIO_FIRST to $EIO_LAST. The
 * count is in the file $EIO_COUNTER, so that it continues when the process executes itself again.
 * It does not see system calls that bypass libc, as those of rustix do.
 *
 * The headers that declare the replaced functions are left out. Each function takes at most six
 * integers or pointers, which 64-bit Linux passes in registers, so one signature forwards all. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <linux/falloc.h>
#include <linux/fcntl.h>
#include <linux/limits.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>

long syscall(long number, ...);
int snprintf(char *text, size_t size, const char *format, ...);
int dprintf(int file, const char *format, ...);

static const char DESCRIPTORS[] = "/proc/self/fd/";

static atomic_ulong *count;
static const char *below;
static unsigned long first, last;

__attribute__((constructor)) static void start(void) {
    below = getenv("EIO_BELOW");
    first = strtoul(getenv("EIO_FIRST"), NULL, 10);
    last = strtoul(getenv("EIO_LAST"), NULL, 10);

    int file = syscall(SYS_openat, AT_FDCWD, getenv("EIO_COUNTER"), O_RDWR | O_CLOEXEC);
    count = mmap(NULL, sizeof *count, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (count == MAP_FAILED) abort();
}

/* Counts an operation on a path relative to a descriptor, and returns whether it must fail. */
static int fails(const char *operation, int file, char *path) {
    if (!count || !path) return 0;

    /* A member reaches its locked directory through a descriptor. */
    if (!strncmp(path, DESCRIPTORS, strlen(DESCRIPTORS))) {
        file = strtol(path + strlen(DESCRIPTORS), &path, 10);
    } else if (*path == '/') {
        file = AT_FDCWD;
    }

    char link[32], base[PATH_MAX] = "";
    if (file != AT_FDCWD) {
        snprintf(link, sizeof link, "%s%d", DESCRIPTORS, file);
        syscall(SYS_readlinkat, AT_FDCWD, link, base, sizeof base - 1);
    }
    if (strncmp(*base ? base : path, below, strlen(below))) return 0;

    unsigned long number = ++*count;
    if (number == first) dprintf(2, "injected EIO: %s %s%s\n", operation, base, path);
    return first <= number && number <= last;
}

#define REPLACE(name, file, path, failure)                              \
    long name(long a, long b, long c, long d, long e, long f) {         \
        static long (*_Atomic next)(long, long, long, long, long, long); \
        int before = errno;                                             \
        if (!next) next = dlsym(RTLD_NEXT, #name);                      \
        if (fails(#name, file, (char *)path)) {                         \
            errno = EIO;                                                \
            return failure;                                             \
        }                                                               \
        errno = before;                                                 \
        return next(a, b, c, d, e, f);                                  \
    }

#define ON_FILE(name) REPLACE(name, a, "", -1)
#define ON_PATH(name) REPLACE(name, AT_FDCWD, a, -1)
#define ON_RELATIVE_PATH(name) REPLACE(name, a, b, -1)

ON_FILE(copy_file_range)
ON_FILE(fdatasync)
ON_FILE(flock)
ON_FILE(fsync)
ON_FILE(ftruncate)
ON_FILE(ftruncate64)
ON_FILE(pread)
ON_FILE(pread64)
ON_FILE(pwrite)
ON_FILE(pwrite64)
ON_FILE(read)
ON_FILE(readv)
ON_FILE(sync_file_range)
ON_FILE(write)
ON_FILE(writev)

ON_PATH(access)
ON_PATH(chmod)
ON_PATH(link)
ON_PATH(lstat64)
ON_PATH(mkdir)
ON_PATH(open)
ON_PATH(open64)
ON_PATH(readlink)
ON_PATH(rename)
ON_PATH(rmdir)
ON_PATH(stat)
ON_PATH(stat64)
ON_PATH(symlink)
ON_PATH(unlink)

ON_RELATIVE_PATH(linkat)
ON_RELATIVE_PATH(openat)
ON_RELATIVE_PATH(openat64)
ON_RELATIVE_PATH(statx)
ON_RELATIVE_PATH(unlinkat)

REPLACE(fopen, AT_FDCWD, a, 0)
REPLACE(opendir, AT_FDCWD, a, 0)

/* RocksDB reserves megabytes beyond the end of its files, which a tmpfs would fill with zeros. */
int fallocate(int file, int mode, long offset, long bytes) {
    if (fails("fallocate", file, "")) {
        errno = EIO;
        return -1;
    }
    return mode == FALLOC_FL_KEEP_SIZE ? 0 : syscall(SYS_fallocate, file, mode, offset, bytes);
}
