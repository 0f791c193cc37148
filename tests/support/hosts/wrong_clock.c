/* Moves the date by WRONG_CLOCK_SECONDS for a program that is started with this library. Pauses and timeouts last as
   long as without it. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <semaphore.h>
#include <stdlib.h>
#include <sys/time.h>
#include <time.h>

static int (*right_time)(clockid_t, struct timespec *);
static time_t ahead;

__attribute__((constructor)) static void prepare(void) {
    const char *seconds = getenv("WRONG_CLOCK_SECONDS");
    right_time = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
    ahead = seconds ? atol(seconds) : 0;
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    if (!right_time) prepare(); /* Other libraries may ask before it is this one's turn. */
    int failed = right_time(clock, now);
    if (!failed && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) now->tv_sec += ahead;
    return failed;
}

int gettimeofday(struct timeval *restrict now, void *restrict zone) {
    struct timespec precise;
    (void)zone;
    if (clock_gettime(CLOCK_REALTIME, &precise)) return -1;
    now->tv_sec = precise.tv_sec;
    now->tv_usec = precise.tv_nsec / 1000;
    return 0;
}

time_t time(time_t *kept) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (kept) *kept = now.tv_sec;
    return now.tv_sec;
}

/* The deadline is a date, which the kernel compares with the right one. Some builds of Python wait for locks so. */
int sem_timedwait(sem_t *restrict semaphore, const struct timespec *restrict deadline) {
    struct timespec right_deadline = {deadline->tv_sec - ahead, deadline->tv_nsec};
    return sem_clockwait(semaphore, CLOCK_REALTIME, &right_deadline);
}
