/* Preloaded into a user-mode kernel, so that its clock stands still during a pause, as that of a
 * KVM guest does. The file PAUSED_FOR holds the nanoseconds of all pauses so far. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static int (*real_clock)(clockid_t, struct timespec *);
static volatile int64_t *paused;

__attribute__((constructor)) static void begin(void)
{
    int file = open(getenv("PAUSED_FOR"), O_RDONLY);
    real_clock = dlsym(RTLD_NEXT, "clock_gettime");
    paused = mmap(NULL, sizeof *paused, PROT_READ, MAP_SHARED, file, 0);
    if (paused == MAP_FAILED)
        abort();
    close(file);
}

int clock_gettime(clockid_t clock, struct timespec *time)
{
    int64_t pauses, now;
    if (clock != CLOCK_MONOTONIC)
        return real_clock(clock, time);
    do { /* a pause between the two readings would turn the clock back */
        pauses = *paused;
        real_clock(clock, time);
    } while (pauses != *paused);
    now = time->tv_sec * 1000000000 + time->tv_nsec - pauses;
    time->tv_sec = now / 1000000000;
    time->tv_nsec = now % 1000000000;
    return 0;
}
