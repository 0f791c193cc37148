/* Clocks, random numbers, futexes and mappings. All functions are async-signal-safe. */
#include "native.h"

#include <linux/futex.h>
#include <sys/mman.h>
#include <sys/syscall.h>

static _Atomic uint64_t random_state;

int64_t read_clock(clockid_t clock) {
    struct timespec time;
    return clock_gettime(clock, &time) == 0 ? time.tv_sec * SECOND + time.tv_nsec : -1;
}

pid_t current_tid(void) { return (pid_t)syscall(SYS_gettid); }

void seed_random(void) { random_state = (uint64_t)read_clock(CLOCK_MONOTONIC); }

/* SplitMix64. Two threads that race get the same number, which is harmless. */
double random_fraction(void) {
    uint64_t bits = atomic_load_explicit(&random_state, memory_order_relaxed) + 0x9E3779B97F4A7C15;
    atomic_store_explicit(&random_state, bits, memory_order_relaxed);
    bits = (bits ^ bits >> 30) * 0xBF58476D1CE4E5B9;
    bits = (bits ^ bits >> 27) * 0x94D049BB133111EB;
    return (double)((bits ^ bits >> 31) >> 11) * 0x1p-53;
}

/* Rounds up or down so that the expected result is `value`. */
int64_t round_randomly(double value) { return (int64_t)(value + random_fraction()); }

void futex_wait(atomic_int *word, int expected, int64_t timeout_ns) {
    struct timespec timeout = {timeout_ns / SECOND, timeout_ns % SECOND};
    syscall(SYS_futex, word, FUTEX_WAIT_PRIVATE, expected, &timeout, NULL, 0);
}

void futex_wake(atomic_int *word) { syscall(SYS_futex, word, FUTEX_WAKE_PRIVATE, INT_MAX, NULL, NULL, 0); }

void *map_zeroed(size_t size) {
    void *mapping = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (mapping == MAP_FAILED) return NULL;
    madvise(mapping, size, MADV_NOHUGEPAGE); /* few pages are touched, and every fork touches them again */
    return mapping;
}

void reset_to_zero(void *mapping, size_t size) {
    if (madvise(mapping, size, MADV_DONTNEED) != 0) memset(mapping, 0, size); /* fails after mlockall */
}
