/* delay FD FD MICROSECONDS [JITTER LOSS]: forwards frames between two tap devices, each that much
   later, give or take JITTER microseconds, and in order. It drops the share LOSS at random. */
#include <poll.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

enum { SLOTS = 8192 };
static struct { long due, size; int to; char data[1600]; } queue[SLOTS];

static long now(void) {
    struct timespec at;
    clock_gettime(CLOCK_MONOTONIC, &at);
    return at.tv_sec * 1000000 + at.tv_nsec / 1000;
}

int main(int count, char **words) {
    int taps[] = {atoi(words[1]), atoi(words[2])};
    double jitter = count > 5 ? atof(words[4]) : 0, loss = count > 5 ? atof(words[5]) : 0;
    srand48(now());
    for (long head = 0, tail = 0;; poll(NULL, 0, 1)) {
        for (int side = 0; side < 2; side++)
            for (; tail - head < SLOTS; tail++) {
                typeof(*queue) *frame = &queue[tail % SLOTS];
                if ((frame->size = read(taps[side], frame->data, sizeof frame->data)) <= 0) break;
                frame->due = now() + atol(words[3]) + jitter * (2 * drand48() - 1);
                frame->to = taps[!side];
                if (drand48() < loss) tail--;
            }
        for (; head < tail && queue[head % SLOTS].due <= now(); head++)
            write(queue[head % SLOTS].to, queue[head % SLOTS].data, queue[head % SLOTS].size);
    }
}
