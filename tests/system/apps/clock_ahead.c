/* With LD_PRELOAD: the wall clock of a process is 15 minutes ahead while /run/ahead exists.
   libfaketime 0.9.10 cannot do that, since it breaks Python's time.sleep. */
#define _GNU_SOURCE
#include <errno.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = syscall(SYS_clock_gettime, clock, now), error = errno;
    if (result == 0 && clock == CLOCK_REALTIME && access("/run/ahead", F_OK) == 0)
        now->tv_sec += 900;
    errno = error;
    return result;
}
