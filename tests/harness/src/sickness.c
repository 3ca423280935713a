// Preloaded into a node, this library shifts its wall clock, holds up fsyncs and fails its disk.
// The test controls it through the file that SICKNESS_FILE names; see sickness.rs.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// The switches have one byte each, so that they change atomically.
static volatile struct {
    uint8_t ahead_s;
    uint8_t syncs_hang;
    uint8_t syncs_fail;
    uint8_t reads_fail;
    // The next `failures` reads of the 4 KiB at `offset` of this file fail.
    int64_t inode, offset, failures;
    // So many reads of these 4 KiB succeed before the failures begin.
    int64_t successes;
    // If not zero, reads through the page cache fail in an aligned range of this size.
    int64_t folio_bytes;
} *state;

static int (*real_clock_gettime)(clockid_t, struct timespec *);

__attribute__((constructor)) static void attach(void) {
    int file = open(getenv("SICKNESS_FILE"), O_RDWR);
    state = mmap(NULL, sizeof *state, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (state == MAP_FAILED) abort();
    close(file);
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    // Another library's constructor may run first.
    if (!real_clock_gettime) return syscall(SYS_clock_gettime, clock, time);
    int result = real_clock_gettime(clock, time);
    if (result == 0 && clock == CLOCK_REALTIME) time->tv_sec += state->ahead_s;
    return result;
}

static int sync_when_allowed(long call, int file) {
    while (state->syncs_hang) usleep(10000);
    return state->syncs_fail ? (errno = EIO, -1) : syscall(call, file);
}

int fsync(int file) { return sync_when_allowed(SYS_fsync, file); }

int fdatasync(int file) { return sync_when_allowed(SYS_fdatasync, file); }

// Whether a read of a file in the data directory fails. An offset of -1 is the file's position.
static int fails(int file, size_t count, off_t offset) {
    struct stat found;
    if (!state || (!state->reads_fail && state->failures <= 0) || fstat(file, &found)) return 0;
    if (!S_ISREG(found.st_mode) || (!state->reads_fail && found.st_ino != state->inode)) return 0;
    char link[32], path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (readlink(link, path, sizeof path - 1) < 0 || !strstr(path, "/data/")) return 0;
    if (offset < 0) offset = lseek(file, 0, SEEK_CUR);
    if (state->reads_fail) return 1;
    int is_cached = !(fcntl(file, F_GETFL) & O_DIRECT);
    off_t bytes = is_cached && state->folio_bytes ? state->folio_bytes : 4096;
    off_t start = state->offset / bytes * bytes;
    if (offset >= start + bytes || offset + (off_t)count <= start) return 0;
    if (__sync_fetch_and_sub(&state->successes, 1) > 0) return 0;
    return __sync_fetch_and_sub(&state->failures, 1) > 0;
}

ssize_t read(int file, void *to, size_t count) {
    return fails(file, count, -1) ? (errno = EIO, -1) : syscall(SYS_read, file, to, count);
}

ssize_t pread(int file, void *to, size_t count, off_t at) {
    return fails(file, count, at) ? (errno = EIO, -1) : syscall(SYS_pread64, file, to, count, at);
}

ssize_t pread64(int file, void *to, size_t count, off64_t at) { return pread(file, to, count, at); }

// RocksDB reads its WAL and its manifest with this function, which does not call `read` above.
size_t(fread_unlocked)(void *to, size_t size, size_t count, FILE *stream) {
    int is_failing = fails(fileno(stream), size * count, ftell(stream));
    return is_failing ? (errno = EIO, 0) : fread(to, size, count, stream);
}
