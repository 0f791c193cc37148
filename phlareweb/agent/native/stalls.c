/* Event-loop stalls: a watchdog thread samples the stack of each callback that it sees twice in a row.
 *
 * asyncio and uvloop run every callback inside `Context.run`, and CPython counts a thread's context switches. While
 * that counter stands still and a context is entered, the loop is in one and the same callback. So the loop itself does
 * no work for this, and a loop that is saturated with short callbacks is not mistaken for a blocked one.
 */
#include "native.h"

#include <pthread.h>

#define MAX_LOOPS 256

/* Offsets in PyContext, the same in all supported versions. */
enum { CONTEXT_PREVIOUS = 16, CONTEXT_IS_ENTERED = 40 };
/* `stalls.StallCause` has the same values. */
enum stall_cause { CAUSE_CODE, CAUSE_GARBAGE_COLLECTION, CAUSE_GIL };

/* PyThreadState.context and .context_ver */
struct context_state { uintptr_t context; uint64_t version; };

static struct loop {
    /* Written with the GIL. */
    _Atomic pid_t tid; /* 0: the slot is free */
    PyThreadState *state;
    uintptr_t idle_context; /* the thread's context between callbacks */

    /* The watchdog's own record of the running callback. */
    struct callback {
        pid_t tid;
        uint64_t version;
        int64_t seen_at, cpu_ns, process_cpu_ns; /* the clocks at the last poll */
        int64_t elapsed_ns, blocked_ns, logged_ns;
    } callback;
} loops[MAX_LOOPS];
static atomic_int loop_slots; /* slots in use are below this index */

static atomic_int run; /* changes to stop the thread */
static bool has_watchdog;
static int64_t period_ns;
static int context_offset;

static struct context_state read_context(PyThreadState *state) {
    struct context_state found;
    return read_memory((uintptr_t)state + context_offset, &found, sizeof found) ? found : (struct context_state){0, 0};
}

static bool is_in_callback(const struct loop *loop, uintptr_t context) {
    int is_entered = 0;
    if (context && context != loop->idle_context)
        read_memory(context + CONTEXT_IS_ENTERED, &is_entered, sizeof is_entered);
    return is_entered;
}

/* Adds the time since the last poll. Time in which the machine did not run the program is not the callback's fault. */
static void add_blocked_time(struct callback *callback, const struct callback *now, enum thread_activity activity) {
    int64_t elapsed_ns = now->seen_at - callback->seen_at, cpu_ns = now->cpu_ns - callback->cpu_ns, waited_ns = 0;
    if (elapsed_ns > 2 * period_ns) elapsed_ns = Py_MAX(period_ns, cpu_ns); /* the process may have been stopped */
    if (activity == ACTIVITY_SLEEPS || activity == ACTIVITY_WAITS_ON_FUTEX) waited_ns = elapsed_ns;
    /* The holder of the GIL may be waiting for a core, so only the CPU time of the other threads counts. */
    if (activity == ACTIVITY_WAITS_FOR_GIL) waited_ns = now->process_cpu_ns - callback->process_cpu_ns - cpu_ns;
    callback->elapsed_ns += elapsed_ns;
    callback->blocked_ns = Py_MIN(callback->blocked_ns + cpu_ns + Py_MAX(waited_ns, 0), callback->elapsed_ns);
    callback->seen_at = now->seen_at, callback->cpu_ns = now->cpu_ns, callback->process_cpu_ns = now->process_cpu_ns;
}

static void log_stall(struct loop *loop, enum thread_activity activity) {
    struct callback *callback = &loop->callback;
    PyThreadState *collecting = collecting_state;
    enum stall_cause cause = activity == ACTIVITY_WAITS_FOR_GIL ? CAUSE_GIL : CAUSE_CODE;
    if (collecting == loop->state || (collecting && cause == CAUSE_GIL)) cause = CAUSE_GARBAGE_COLLECTION;
    log_lock();
    struct event *event = is_recording ? log_stack(EVENT_STALL, callback->tid, loop->state, MAX_FRAMES) : NULL;
    /* If the callback has ended meanwhile, the stack is another callback's and gets no time. */
    if (event && read_context(loop->state).version == callback->version) {
        event->value = callback->blocked_ns - callback->logged_ns;
        event->count = (int64_t)callback->version;
        event->detail = cause;
        callback->logged_ns = callback->blocked_ns;
    }
    log_unlock();
}

static void poll_loop(struct loop *loop, pid_t tid) {
    /* The clock is read first here and last below, so that the measured interval lies within the callback. */
    int64_t before = read_clock(CLOCK_MONOTONIC);
    struct context_state found = read_context(loop->state);
    if (!is_in_callback(loop, found.context)) {
        loop->callback.tid = 0;
        return;
    }
    struct callback now = {.tid = tid, .version = found.version, .seen_at = before};
    now.cpu_ns = read_clock(cpu_clock_of(tid));
    now.process_cpu_ns = read_clock(CLOCK_PROCESS_CPUTIME_ID);
    if (loop->callback.tid != tid || loop->callback.version != found.version) {
        now.seen_at = read_clock(CLOCK_MONOTONIC);
        loop->callback = now;
        return;
    }
    enum thread_activity activity = activity_or_state_of(tid);
    add_blocked_time(&loop->callback, &now, activity);
    if (loop->callback.blocked_ns > loop->callback.logged_ns) log_stall(loop, activity);
}

static void *poll_until_stopped(void *argument) {
    int this_run = (int)(intptr_t)argument;
    pthread_setname_np(pthread_self(), "phlare-stalls");
    register_this_thread(true);
    while (futex_wait(&run, this_run, period_ns), run == this_run)
        for (struct loop *loop = loops; loop < loops + loop_slots; loop++) {
            pid_t tid = loop->tid;
            if (tid) poll_loop(loop, tid);
        }
    return NULL;
}

static struct loop *find_loop(pid_t tid) {
    for (struct loop *loop = loops; loop < loops + loop_slots; loop++)
        if (loop->tid == tid) return loop;
    return NULL;
}

void stalls_open(const struct layout *offsets) { context_offset = offsets->thread_context; }

bool watch_loop(int64_t poll_period_ns, bool is_caller_in_callback) {
    if (!is_recording) return false;
    struct loop *loop = find_loop(current_tid());
    if (!loop && !(loop = find_loop(0))) {
        if (loop_slots == MAX_LOOPS) return has_watchdog;
        (loop = &loops[loop_slots])->tid = 0;
        loop_slots++;
    }
    loop->state = PyThreadState_Get();
    uintptr_t context = read_context(loop->state).context;
    if (is_caller_in_callback && context) read_memory(context + CONTEXT_PREVIOUS, &context, sizeof context);
    loop->idle_context = context;
    loop->tid = current_tid();
    period_ns = poll_period_ns;
    return has_watchdog = has_watchdog || start_hidden_thread(poll_until_stopped, ++run);
}

void unwatch_loop(pid_t tid) {
    struct loop *loop = find_loop(tid);
    if (loop) loop->tid = 0;
}

void stalls_stop(void) {
    loop_slots = 0;
    has_watchdog = false;
    run++;
    futex_wake(&run);
}
