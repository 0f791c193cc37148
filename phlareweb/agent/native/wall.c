/* Wall-clock samples, taken by a thread that never needs the GIL. It also finds the threads that libraries start,
 * and runs the polls of `missed.c`. */
#include "native.h"

#include <pthread.h>

/* The thread samples less often where it would use more than this share of a core. */
#define MAX_CPU_SHARE 0.0015
#define MAX_PAUSE_NS (250 * MILLISECOND)
#define UNEXPLAINED_BEFORE_SCAN_NS (2 * MILLISECOND)
#define UTILIZATION_WINDOW_NS (500 * MILLISECOND)
#define ATTEMPTS 3
/* Polling takes about 3 % of a core, so on a crowded core it lasts at most this multiple of the program's CPU time. */
#define POLLING_PER_CPU_TIME 5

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

static int64_t jittered(int64_t mean_ns) { return (int64_t)((double)mean_ns * (0.5 + random_fraction())); }

/* Returns the time until the next poll. */
static int64_t poll_threads(int64_t now) {
    log_lock();
    int64_t pause_ns = is_recording ? poll_missed_threads(now) : NEVER;
    log_unlock();
    return jittered(pause_ns);
}

struct window {
    int64_t start, own_ns, process_ns; /* the time and both CPU clocks when it began */
    int64_t sleeps;                    /* of the other threads, when it began */
    int64_t cycles, wakeups;
};

static struct window open_window(int64_t now) {
    return (struct window){.start = now, .own_ns = read_clock(CLOCK_THREAD_CPUTIME_ID),
                           .process_ns = read_clock(CLOCK_PROCESS_CPUTIME_ID), .sleeps = count_sleeps()};
}

static void check_crowding(const struct window *ended, const struct window *next) {
    int64_t cpu_ns = next->process_ns - ended->process_ns - (next->own_ns - ended->own_ns);
    /* At most until the end of the next window, which may be one pause late. */
    int64_t length_ns = Py_MIN(POLLING_PER_CPU_TIME * cpu_ns, UTILIZATION_WINDOW_NS + MAX_PAUSE_NS);
    log_lock();
    if (is_recording && is_in_step_with_ticks(ended->start, next->start, cpu_ns, next->sleeps - ended->sleeps))
        sample_twice_until(next->start + length_ns);
    log_unlock();
}

/* Adapts both sampling rates to the load of the window, and starts the next one. Returns the new mean pause. */
static int64_t adapt_rates(struct window *window, int64_t pause_ns, int64_t now) {
    struct window ended = *window;
    *window = open_window(now);
    set_cpu_utilization((double)(window->process_ns - ended.process_ns) / (double)(now - ended.start));
    check_crowding(&ended, window);
    if (ended.wakeups > ended.cycles) return pause_ns; /* polls hide what a cycle costs */
    int64_t affordable_ns = (int64_t)((double)(window->own_ns - ended.own_ns) / (double)ended.cycles / MAX_CPU_SHARE);
    return Py_MAX(period_ns, Py_MIN(affordable_ns, MAX_PAUSE_NS));
}

static void *sample_until_stopped(void *argument) {
    int this_run = (int)(intptr_t)argument;
    int64_t now = read_clock(CLOCK_MONOTONIC), pause_ns = period_ns, due = now + jittered(pause_ns), scanned_at_ns = 0;
    struct window window = open_window(now);
    pthread_setname_np(pthread_self(), "phlare-wall");
    register_this_thread(true);
    start_polling(now);
    while (run == this_run) {
        int64_t until_poll_ns = poll_threads(now);
        futex_wait(&run, this_run, Py_MIN(until_poll_ns, due - now));
        now = read_clock(CLOCK_MONOTONIC);
        window.wakeups++;
        if (now < due || run != this_run) continue;

        int64_t unexplained_ns = sample_threads(now);
        window.cycles++;
        if (unexplained_ns - scanned_at_ns > UNEXPLAINED_BEFORE_SCAN_NS) {
            scanned_at_ns = unexplained_ns;
            register_unknown_threads();
        }
        if (now - window.start >= UTILIZATION_WINDOW_NS) pause_ns = adapt_rates(&window, pause_ns, now);
        due = now + jittered(pause_ns);
    }
    return NULL;
}

bool wall_start(int64_t period) {
    period_ns = period;
    return start_hidden_thread(sample_until_stopped, ++run);
}

void wall_stop(void) {
    run++;
    futex_wake(&run);
}
