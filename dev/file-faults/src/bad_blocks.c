/* Gives files bad blocks in a process that loads it with LD_PRELOAD.
 *
 * A read fails with EIO where it would return the bytes of MARK. So a bad block follows its file
 * through links and renames, and ends when the file is written again. */
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>

long syscall(long number, ...);

static const char MARK[] = "<BAD BLOCK>";

static char *find_mark(char *bytes, long count) {
    return count > 0 ? memmem(bytes, count, MARK, strlen(MARK)) : NULL;
}

static long fail(int error) {
    errno = error;
    return -1;
}

/* Like the kernel, it first returns the bytes before the bad block. */
long read(int file, char *bytes, size_t size) {
    long count = syscall(SYS_read, file, bytes, size);
    char *mark = find_mark(bytes, count);
    if (!mark) return count;

    long readable = mark - bytes;
    syscall(SYS_lseek, file, readable - count, SEEK_CUR);
    return readable ? readable : fail(EIO);
}

long pread64(int file, char *bytes, size_t size, long offset) {
    long count = syscall(SYS_pread64, file, bytes, size, offset);
    return find_mark(bytes, count) ? fail(EIO) : count;
}

long pread(int file, char *bytes, size_t size, long offset) {
    return pread64(file, bytes, size, offset);
}

/* RocksDB reads its manifest with this, whose own reads do not pass through the function above. */
#undef fread_unlocked
size_t fread_unlocked(void *bytes, size_t size, size_t count, FILE *file) {
    size_t read_count = fread(bytes, size, count, file);
    if (!find_mark(bytes, size * read_count)) return read_count;

    clearerr(file);
    errno = EIO;
    return 0;
}

/* The kernel would copy a bad block. Without these calls, a program reads and writes instead. */
long copy_file_range(void) { return fail(ENOSYS); }
long sendfile64(void) { return fail(ENOSYS); }
long splice(void) { return fail(ENOSYS); }
