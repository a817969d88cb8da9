/* Preloaded into each simulated process.
 *
 * The C library reads clocks, and in newer versions random numbers, without a system call, so the simulation cannot
 * intercept them. The functions here replace those of the C library.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#define NS_PER_SECOND 1000000000

/* The same layout as `Page` in machine/clock.rs. Only one thread runs at a time, so it needs no lock. */
static volatile struct {
    int64_t monotonic_ns;
    int64_t wall_offset_ns;
    int64_t suspended_ns;
    int64_t step_ns;
} *page;

__attribute__((constructor)) static void map_clock(void) {
    const char *path = getenv("WARREN_SIM_CLOCK");
    int file = path ? open(path, O_RDWR | O_CLOEXEC) : -1;
    page = mmap(NULL, sizeof *page, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (page == MAP_FAILED) {
        abort();
    }
    close(file);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int64_t ns = page->monotonic_ns += page->step_ns;
    if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) {
        ns += page->wall_offset_ns;
    } else if (clock == CLOCK_BOOTTIME) {
        ns += page->suspended_ns;
    }
    time->tv_sec = ns / NS_PER_SECOND;
    time->tv_nsec = ns % NS_PER_SECOND;
    return 0;
}

int gettimeofday(struct timeval *restrict time, void *restrict zone) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    time->tv_sec = now.tv_sec;
    time->tv_usec = now.tv_nsec / 1000;
    return 0;
}

time_t time(time_t *copy) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (copy) {
        *copy = now.tv_sec;
    }
    return now.tv_sec;
}

ssize_t getrandom(void *bytes, size_t count, unsigned flags) {
    return syscall(SYS_getrandom, bytes, count, flags);
}
