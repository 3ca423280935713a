// Preloaded into a node, this library shifts its wall clock and holds up its fsyncs. The test sets
// both in the file that SICKNESS_FILE names; see sickness.rs.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// Each field has one byte, so that it changes atomically.
static const volatile struct {
    uint8_t ahead_s;
    uint8_t syncs_hang;
} *state;

static int (*real_clock_gettime)(clockid_t, struct timespec *);

__attribute__((constructor)) static void attach(void) {
    int file = open(getenv("SICKNESS_FILE"), O_RDONLY);
    state = mmap(NULL, sizeof *state, PROT_READ, MAP_SHARED, file, 0);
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
    return syscall(call, file);
}

int fsync(int file) { return sync_when_allowed(SYS_fsync, file); }

int fdatasync(int file) { return sync_when_allowed(SYS_fdatasync, file); }
