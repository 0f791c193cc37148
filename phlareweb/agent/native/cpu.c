/* CPU samples: each thread has a timer on its own CPU clock, and its stack is recorded when that expires.
 *
 * The kernel checks CPU timers at its tick, and only for the thread that is on the core. So a thread that sleeps or
 * waits for a core gets no sample. These timers are not inherited by fork and end at exec.
 *
 * The timer expires at every tick, and the handler skips ticks to reach the sampling rate. A longer timer would be
 * biased: it would often expire after the last tick of a burst, and be delivered in the next burst. `missed.c` samples
 * the threads that run only between ticks, and `phase_lock.c` those that ticks always hit at the same point.
 */
#include "cpu.h"

#include "budget.h"
#include "stacks.h"

/* A young thread is sampled at every tick, because it may end before the next sample. */
constexpr int YOUNG_SAMPLES = 8;
constexpr int MAX_CALLERS = 6;
/* The configured rate applies from this utilization. Below it, the rate per CPU second rises up to tenfold. */
constexpr double BUSY_UTILIZATION = 0.3;
constexpr double MIN_STRIDE_SHARE = 0.1;
/* Two ticks within this time are work. A single one may have hit the housekeeping of an idle process. */
constexpr int64_t MAX_TICK_GAP_NS = 50 * MILLISECOND;

/* What a Python thread does while a library's thread works. `attribution.CallerState` has the same values. */
enum caller_state { CALLER_RUNS, CALLER_WAITS, CALLER_SLEEPS, CALLER_UNRELATED };

atomic_bool samples_twice;

static double ticks_per_period;
static _Atomic double mean_stride;

static enum caller_state state_of_caller(struct thread *thread) {
    switch (activity_of(thread->tid)) {
    case ACTIVITY_RUNNABLE:
        return holds_gil(thread->state) ? CALLER_UNRELATED : CALLER_RUNS;
    case ACTIVITY_WAITS_ON_FUTEX:
        return CALLER_WAITS;
    case ACTIVITY_WAITS_FOR_TIMER:
    case ACTIVITY_SLEEPS:
        return CALLER_SLEEPS;
    default:
        return CALLER_UNRELATED;
    }
}

/* Fills `found` with the Python threads that were active most recently. Returns their number. */
static int find_possible_callers(struct thread **found) {
    int count = 0;
    FOR_EACH_THREAD(thread) {
        if (!thread->state || thread->waits_for_lock) continue;
        int at = count < MAX_CALLERS ? count++ : MAX_CALLERS;
        for (; at > 0 && found[at - 1]->active_at < thread->active_at; at--)
            if (at < MAX_CALLERS) found[at] = found[at - 1];
        if (at < MAX_CALLERS) found[at] = thread;
    }
    return count;
}

/* Records a sample of a thread without Python code, after the stacks of the Python threads that it may work for. */
static bool log_native_sample(struct thread *worker, int64_t weight_ns) {
    weight_ns = thinned_weight(cpu_thinning(0, &worker->thinning_phase), weight_ns);
    if (!weight_ns) return true;
    struct thread *callers[MAX_CALLERS];
    int64_t now = read_clock(CLOCK_MONOTONIC), logged = 0;
    for (int index = 0, count = find_possible_callers(callers); index < count; index++) {
        struct thread *caller = callers[index];
        enum caller_state state = has_thread_state(caller) ? state_of_caller(caller) : CALLER_UNRELATED;
        if (state == CALLER_UNRELATED) continue;
        struct event *event = log_stack(EVENT_CALLER, caller->tid, caller->state, READ_SAFELY);
        if (!event) continue;
        event->value = now - caller->active_at;
        event->detail = state;
        logged++;
    }
    struct event *event = log_append(EVENT_NATIVE, worker->tid, 0);
    if (!event) return false;
    event->value = logged;
    event->count = weight_ns;
    return true;
}

bool log_cpu_sample(struct thread *thread, int64_t weight_ns) {
    if (thread->meter.is_switching) return false;
    /* The meter's call sets the rate, not the context's. The samples that divide a meter's time then weigh alike. */
    uint64_t call = thread->meter.is_running ? thread->meter.call : 0;
    struct thinning thinning = cpu_thinning(call, &thread->thinning_phase);
    if (may_have_spans && thinning.period_ns && is_in_span(thread->state)) thinning.period_ns = 0;
    weight_ns = thinned_weight(thinning, samples_twice ? weight_ns / 2 : weight_ns);
    if (!weight_ns) return true;
    struct event *event = log_stack(EVENT_CPU, thread->tid, thread->state, READ_SAFELY);
    if (!event) return false;
    event->reference = call;
    event->count = weight_ns;
    event->detail = thread->state && thread->state == collecting_state;
    return true;
}

/* Blocking calls release the GIL, so a thread that has it is at work even while it waits for a core. */
bool is_at_work(struct thread *thread) {
    if (holds_gil(thread->state)) return true;
    int64_t before_ns = read_clock(cpu_clock_of(thread->tid));
    return read_clock(cpu_clock_of(thread->tid)) > before_ns;
}

static void log_sample(struct thread *thread, bool is_python) {
    thread->active_at = read_clock(CLOCK_MONOTONIC);
    int64_t weight_ns = thread->ticks * tick_ns;
    bool is_logged = is_python ? log_cpu_sample(thread, weight_ns) : log_native_sample(thread, weight_ns);
    if (!is_logged) return; /* the next tick tries again */
    thread->ticks = 0;
    bool takes_every_tick = ++thread->samples < YOUNG_SAMPLES || mean_stride <= 1;
    /* Random, so that the samples do not fall into step with a loop of the program. */
    thread->stride = takes_every_tick ? 1 : (int)round_randomly(mean_stride * (0.5 + random_fraction()));
}

/* Returns the number of ticks that a timer signal represents. A long system call gets one signal for all its ticks. */
static int count_ticks(struct thread *thread) {
    int64_t previous_ns = thread->ticked_ns;
    thread->ticked_ns = read_clock(tick_clock_of(thread->tid));
    return (int)Py_MAX(1, (thread->ticked_ns - previous_ns + tick_ns / 2) / tick_ns);
}

bool is_sampled_by_polls(const struct thread *thread, int64_t now) {
    return now < thread->phase.locked_until && !samples_twice;
}

static void end_doze_for_work(int64_t now) {
    static _Atomic int64_t ticked_at;
    if (now - atomic_exchange(&ticked_at, now) < MAX_TICK_GAP_NS) end_doze(&sampling_thread);
}

/* Returns whether a sample is due. `state` is the thread's current one. */
static bool add_ticks(struct thread *thread, PyThreadState *state) {
    int64_t now = read_clock(CLOCK_MONOTONIC);
    int ticks = count_ticks(thread);
    if (sampling_thread.is_dozing) end_doze_for_work(now);
    if (record_tick(&thread->phase.pattern, now, ticks)) thread->phase.has_periodic_ticks = true;
    if (is_sampled_by_polls(thread, now) && state == thread->state) return false;
    thread->ticks += ticks;
    return thread->ticks >= thread->stride;
}

static void on_own_tick(struct thread *thread) {
    PyThreadState *state = PyGILState_GetThisThreadState();
    defer_foreign_handlers();
    if (!log_try_lock()) return; /* the next signal counts this tick too */
    if (thread->tid == current_tid() && add_ticks(thread, state)) {
        if (state != thread->state) set_thread_state(thread, state);
        log_sample(thread, state || thread == this_thread()); /* a Python thread has no state while it exits */
    }
    log_unlock();
}

/* The thread may have begun to wait since the tick. Its stack then says nothing about the work. */
static void on_relayed_tick(struct thread *thread) {
    register_this_thread(true);
    log_lock();
    if (thread->tid && !thread->is_profiler && add_ticks(thread, thread->state)) {
        if (!has_thread_state(thread))
            log_sample(thread, false);
        else if (is_at_work(thread) || activity_or_state_of(thread->tid) == ACTIVITY_RUNNABLE)
            log_sample(thread, true);
        else
            thread->ticks = 0;
    }
    log_unlock();
}

static void on_tick(unsigned slot, bool is_relayed) {
    if (slot < MAX_THREADS && is_recording) (is_relayed ? on_relayed_tick : on_own_tick)(&threads[slot]);
}

/* A process that is mostly idle can afford more samples per CPU second, and needs them to be accurate. A
 * budget has a floor instead, which all workers share. */
void set_cpu_utilization(double cores) {
    double share = is_budgeted ? 1 : Py_MAX(MIN_STRIDE_SHARE, Py_MIN(cores / BUSY_UTILIZATION, 1.0));
    mean_stride = ticks_per_period * share;
}

bool cpu_start(int64_t period_ns, bool may_signal_threads) {
    if (!timers_start(on_tick, may_signal_threads)) return false;
    ticks_per_period = (double)period_ns / (double)tick_ns;
    refresh_budget(); /* a fork does not inherit its parent's */
    set_cpu_utilization(0);
    return true;
}
