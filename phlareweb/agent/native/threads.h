#pragma once

#include "tick_pattern.h"

constexpr int MAX_THREADS = 8192;

struct thread {
    pid_t tid; /* 0: the slot is free */
    bool is_profiler;
    atomic_bool waits_for_lock;
    bool is_in_subinterpreter; /* `state` is of another interpreter, which the thread may have left since */
    bool blocks_signal;        /* that of the timers */
    bool has_stopped_loop;     /* its event loop is running, and `stop` has been called */
    struct cpu_timer timer;
    PyThreadState *state;      /* may be stale; NULL for a library's own thread */
    unsigned long state_owner; /* `native_id_of(state)` while `state` is valid */
    uintptr_t main_context;    /* that of its main greenlet if it switches greenlets, or 0; only compared */
    int64_t cpu_ns, unreported_ns;
    int64_t active_at; /* when its CPU clock was last seen to advance */
    int ticks, stride; /* ticks since the last CPU sample, and between two samples */
    int64_t ticked_ns; /* its tick clock at the last timer signal */
    int64_t samples;
    double thinning_phase; /* of its CPU samples outside calls */

    struct tick_audit {
        int64_t cpu_ns, ticked_ns; /* both clocks at the last comparison */
        int64_t missed_ns;         /* CPU time that neither ticks nor polls have sampled */
        int64_t excess_ns;         /* missed CPU time beyond the tolerated share */
    } audit;

    struct phase {
        struct tick_pattern pattern;
        atomic_bool has_periodic_ticks; /* since the last check */

        struct phase_check {
            int64_t at, cpu_ns, ticked_ns;
        } check; /* its clocks at the last check for a phase lock */

        _Atomic int64_t locked_until; /* it counts as phase-locked until then */
        int64_t polled_cpu_ns;        /* its CPU clock at the last poll */
    } phase;

    struct core_waits {
        int64_t waited_ns, turns;
    } core_waits; /* at the last reading */

    struct meter {
        uint64_t call;
        int64_t used_ns, since_ns; /* not yet logged; the CPU clock when that was updated */
        bool is_running;
        /* The meter and the context disagree about the call. A sample would move a whole sampling period into or out of
         * a route whose other time is exact, so none is taken. */
        atomic_bool is_switching;
    } meter;

    /* While this context is current, the thread only waits for the asyncio tasks of its call. */
    struct task_wait {
        uint64_t call;     /* 0: the thread does not wait */
        uintptr_t context; /* only compared, so it may be stale */
        uint32_t site;     /* the stack that waits */
    } task_wait;

    /* The lock that the thread is acquiring, and the trail of the strand that released it last; see `paths.c`. */
    struct lock_wait {
        _Atomic uintptr_t lock; /* 0: the thread does not wait */
        _Atomic int64_t since;
        _Atomic uint64_t call;
        uint64_t sample;
        bool is_from_task;
    } lock_wait;

    struct wall_sample {
        int64_t at, cpu_ns;       /* both clocks at the last sample */
        uint64_t stack_hash;      /* of the last sample outside a call */
        uint64_t callback_sample; /* its number on a path if the thread's event loop was in a callback, or 0 */
        bool is_logged, has_call;
        int64_t repeated_ns, repeats; /* not yet logged */
    } wall;
};

extern struct hidden_thread sampling_thread, task_thread;
extern _Atomic uint64_t calls_begun, calls_ended;
extern pid_t run_thread;               /* the main thread of a program that may be a run, also in its forks; or 0 */
extern atomic_bool run_outlasts_calls; /* as in a test suite */

/* Any other program that has begun a call is likely to be a server, which must not pay for the path of a run. */
static inline bool may_be_run(void) {
    return !calls_begun || run_outlasts_calls;
}

extern struct thread *threads;
extern atomic_int thread_slots; /* slots in use are below this index */

#define FOR_EACH_THREAD(thread)                                                                                        \
    for (struct thread *thread = threads; thread < threads + thread_slots; thread++)                                   \
        if (thread->tid && !thread->is_profiler)

bool threads_open(void (*on_exit)(struct thread *));
void threads_reset_after_fork(void);
struct thread *this_thread(void);                      /* NULL unless it has registered itself */
struct thread *register_this_thread(bool is_profiler); /* NULL unless the process is recording */
void register_unknown_threads(void);
void follow_signal_mask(void); /* after the program has changed that of the calling thread; needs the GIL */
bool is_script(void);          /* whether the process may be part of a run, and has shown no sign of being a server */
/* Returns the mean time until a thread's next cycle: `pause_ns`, or more if it may doze after being idle so long. */
int64_t begin_pause(struct hidden_thread *thread, int64_t pause_ns, int64_t idle_ns);

/* The following need the lock. */
void threads_start(void);
void threads_stop(void);
void register_python_threads(void);
void set_thread_state(struct thread *thread, PyThreadState *state);
bool has_thread_state(struct thread *thread);
bool is_waiting_for_tasks(const struct thread *thread, uint64_t call); /* needs `begin_peeking` */
bool update_cpu_clock(struct thread *thread, int64_t now);             /* returns false if the thread has ended */
int64_t update_cpu_clocks(int64_t now); /* returns the CPU time so far that no registered thread explains */
void log_thread_times(void);
void log_repeated_wall_time(struct thread *thread, int64_t cycle);
void keep_timer_signal(int wanted_by_program);
void switch_meter(struct thread *thread, uint64_t call); /* of the calling thread; 0 pauses it */
int64_t take_metered_time(struct thread *thread);
void log_metered_time(struct thread *thread);
