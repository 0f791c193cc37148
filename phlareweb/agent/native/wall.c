/* Wall-clock samples, taken by a thread that never needs the GIL. It also finds the threads that libraries start. */
#include "native.h"

#include <pthread.h>
#include <signal.h>

/* The thread samples less often where it would use more than this share of a core. */
#define MAX_CPU_SHARE 0.0015
#define MAX_PAUSE_NS (250 * MILLISECOND)
#define UNEXPLAINED_BEFORE_SCAN_NS (2 * MILLISECOND)
#define UTILIZATION_WINDOW_NS (500 * MILLISECOND)
#define ATTEMPTS 3

static atomic_int run; /* changes to stop the thread */
static int64_t period_ns;

static void sample_thread(struct thread *thread, int64_t now) {
    /* A thread that has not run still has the same stack. */
    bool is_unchanged = thread->wall_generation == log_generation && thread->wall_cpu_ns == thread->cpu_ns;
    struct event *event = is_unchanged ? thread->wall_event : NULL;
    if (!event && !has_thread_state(thread)) {
        thread->wall_at = now;
        return;
    }
    /* A running thread may change its stack while it is read. */
    for (int attempt = 0; !event && attempt < ATTEMPTS; attempt++)
        event = log_stack(EVENT_WALL, thread->tid, thread->state, MAX_FRAMES);
    if (!event) return;
    event->value += Py_MAX(now - thread->wall_at, 0);
    event->count++;
    thread->wall_at = now;
    thread->wall_cpu_ns = thread->cpu_ns;
    thread->wall_event = event;
    thread->wall_generation = log_generation;
}

/* Returns the CPU time so far that no registered thread explains. */
static int64_t sample_threads(int64_t now) {
    int64_t unexplained_ns = 0;
    log_lock();
    if (is_recording) {
        keep_timer_signal(0);
        unexplained_ns = update_cpu_clocks(now);
        for (struct thread *thread = threads; thread < threads + thread_slots; thread++)
            if (thread->tid && thread->state && !thread->is_profiler) sample_thread(thread, now);
    }
    log_unlock();
    return unexplained_ns;
}

static void *sample_until_stopped(void *argument) {
    int this_run = (int)(intptr_t)argument;
    int64_t pause_ns = period_ns, scanned_at_ns = 0, cycles = 0;
    int64_t window_start = read_clock(CLOCK_MONOTONIC), own_ns = 0, process_ns = read_clock(CLOCK_PROCESS_CPUTIME_ID);
    pthread_setname_np(pthread_self(), "phlare-wall");
    register_this_thread(true);
    while (futex_wait(&run, this_run, (int64_t)((double)pause_ns * (0.5 + random_fraction()))), run == this_run) {
        int64_t now = read_clock(CLOCK_MONOTONIC), unexplained_ns = sample_threads(now);
        cycles++;
        if (unexplained_ns - scanned_at_ns > UNEXPLAINED_BEFORE_SCAN_NS) {
            scanned_at_ns = unexplained_ns;
            register_unknown_threads();
        }
        if (now - window_start < UTILIZATION_WINDOW_NS) continue;
        int64_t own_now = read_clock(CLOCK_THREAD_CPUTIME_ID), process_now = read_clock(CLOCK_PROCESS_CPUTIME_ID);
        set_cpu_utilization((double)(process_now - process_ns) / (double)(now - window_start));
        int64_t affordable_ns = (int64_t)((double)(own_now - own_ns) / (double)cycles / MAX_CPU_SHARE);
        pause_ns = Py_MAX(period_ns, Py_MIN(affordable_ns, MAX_PAUSE_NS));
        window_start = now, own_ns = own_now, process_ns = process_now, cycles = 0;
    }
    return NULL;
}

bool wall_start(int64_t period) {
    pthread_t thread;
    sigset_t all, previous;
    period_ns = period;
    sigfillset(&all); /* the program's signals must go to the program's threads */
    pthread_sigmask(SIG_SETMASK, &all, &previous);
    int error = pthread_create(&thread, NULL, sample_until_stopped, (void *)(intptr_t)++run);
    pthread_sigmask(SIG_SETMASK, &previous, NULL);
    if (error == 0) pthread_detach(thread);
    return (errno = error) == 0;
}

void wall_stop(void) {
    run++;
    futex_wake(&run);
}
