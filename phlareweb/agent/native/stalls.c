/* Event-loop stalls: the sampling thread samples the stack of each callback that it sees twice in a row.
 *
 * asyncio, uvloop and Trio run every callback inside `Context.run`, and CPython counts a thread's context switches.
 * While that counter stands still and a context is entered, the loop is in one and the same callback. So the loop
 * itself does no work for this, and a loop that is saturated with short callbacks is not mistaken for a blocked one.
 *
 * The loops of a process that has long been idle are polled less often. A call or CPU work ends that at once, but a
 * callback that sleeps is seen late. Such a callback usually recurs, so the first one restores the rate for good.
 *
 * Wrapping callbacks is slow and misses uvloop; a heartbeat cannot distinguish a blocked loop from a busy one.
 */
#include "stalls.h"

#include "stacks.h"

constexpr int MAX_LOOPS = 256;
constexpr int PERIODS_PER_IDLE_POLL = 4; /* `schemas.POLLS_PER_THRESHOLD`, so that a stall is still seen */

/* `stalls.StallCause` has the same values. */
enum stall_cause { CAUSE_CODE, CAUSE_GARBAGE_COLLECTION, CAUSE_GIL };

/* PyThreadState.context and .context_ver */
struct context_state {
    uintptr_t context;
    uint64_t version;
};

static struct loop {
    /* Written with the GIL. */
    _Atomic pid_t tid; /* 0: the slot is free */
    _Atomic(PyThreadState *) state;
    PyObject *object, *is_running, *tasks;
    atomic_bool has_stopped;
    _Atomic uintptr_t idle_context; /* the thread's context between callbacks */

    /* The sampling thread's record of the running callback. */
    struct callback {
        pid_t tid;
        uint64_t version;
        int64_t seen_at, cpu_ns, process_cpu_ns; /* the clocks at the last poll */
        int64_t elapsed_ns, blocked_ns, logged_ns;
    } callback;
} loops[MAX_LOOPS];

static atomic_int loop_slots; /* slots in use are below this index */

atomic_bool is_polling_loops;

static _Atomic int64_t period_ns;
static int64_t polled_at;
static bool has_running_callback;  /* at the last poll */
static bool has_slept_in_callback; /* without ending the idle time */

static struct context_state read_context(PyThreadState *state) {
    struct context_state found;
    bool is_read = read_memory((uintptr_t)state + layout.thread_context, &found, sizeof found);
    return is_read ? found : (struct context_state){0, 0};
}

static bool is_in_callback(const struct loop *loop, uintptr_t context) {
    int is_entered = 0;
    if (context && context != loop->idle_context)
        read_memory(context + CONTEXT_IS_ENTERED, &is_entered, sizeof is_entered);
    return is_entered;
}

static bool is_asleep(enum thread_activity activity) {
    return activity == ACTIVITY_SLEEPS || activity == ACTIVITY_WAITS_FOR_TIMER || activity == ACTIVITY_WAITS_ON_FUTEX;
}

/* Adds the time since the last poll. Time in which the machine did not run the program is not the callback's fault. */
static void add_blocked_time(struct callback *callback, const struct callback *now, enum thread_activity activity) {
    int64_t elapsed_ns = now->seen_at - callback->seen_at, cpu_ns = now->cpu_ns - callback->cpu_ns, waited_ns = 0;
    if (elapsed_ns > 2 * period_ns) elapsed_ns = Py_MAX(period_ns, cpu_ns); /* the process may have been stopped */
    if (is_asleep(activity)) waited_ns = elapsed_ns;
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
    struct event *event = log_stack(EVENT_STALL, callback->tid, loop->state, READ_SAFELY);
    /* If the callback has ended meanwhile, the stack is another callback's and gets no time. */
    if (event && read_context(loop->state).version == callback->version) {
        event->value = callback->blocked_ns - callback->logged_ns;
        event->reference = callback->version;
        event->detail = cause;
        callback->logged_ns = callback->blocked_ns;
    }
    log_unlock();
}

static void poll_loop(struct loop *loop, pid_t tid, bool is_long_idle) {
    /* The clock is read first here and last below, so that the measured interval lies within the callback. */
    int64_t before = read_clock(CLOCK_MONOTONIC);
    struct context_state found = read_context(loop->state);
    if (!is_in_callback(loop, found.context)) {
        loop->callback.tid = 0;
        return;
    }
    has_running_callback = true;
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
    if (is_long_idle && is_asleep(activity)) has_slept_in_callback = true;
    if (loop->callback.blocked_ns > loop->callback.logged_ns) log_stall(loop, activity);
}

bool has_loops(void) {
    for (struct loop *loop = loops; loop < loops + loop_slots; loop++)
        if (loop->tid) return true;
    return false;
}

int64_t poll_loops(int64_t now, bool is_long_idle) {
    if (now - polled_at >= period_ns) {
        polled_at = now;
        has_running_callback = false;
        for (struct loop *loop = loops; loop < loops + loop_slots; loop++) {
            pid_t tid = loop->tid;
            if (tid && !loop->has_stopped) poll_loop(loop, tid, is_long_idle);
        }
        is_polling_loops = false; /* first, so that a loop that starts meanwhile is not missed */
    }
    if (has_loops()) is_polling_loops = true;
    bool is_quiet = is_long_idle && !has_running_callback && !has_slept_in_callback;
    return is_polling_loops ? polled_at + period_ns * (is_quiet ? PERIODS_PER_IDLE_POLL : 1) : now + NEVER;
}

static struct loop *find_loop(pid_t tid) {
    for (struct loop *loop = loops; loop < loops + loop_slots; loop++)
        if (loop->tid == tid) return loop;
    return nullptr;
}

void watch_loop(PyObject *object, PyObject *is_running, PyObject *tasks, int64_t poll_period_ns,
                bool is_caller_in_callback) {
    struct loop *loop = find_loop(current_tid());
    if (!loop && !(loop = find_loop(0))) {
        if (loop_slots == MAX_LOOPS) return;
        (loop = &loops[loop_slots])->tid = 0;
        loop_slots++;
    }
    loop->state = PyThreadState_Get();
    uintptr_t context = read_context(loop->state).context;
    if (is_caller_in_callback && context) read_memory(context + CONTEXT_PREVIOUS, &context, sizeof context);
    loop->idle_context = context;
    loop->object = object;
    loop->is_running = is_running;
    loop->tasks = tasks;
    loop->has_stopped = false;
    period_ns = poll_period_ns;
    loop->tid = current_tid();
}

void unwatch_loop(pid_t tid) {
    struct loop *loop = find_loop(tid);
    if (loop) loop->tid = 0;
}

void check_loops(void) {
    for (struct loop *loop = loops; loop < loops + loop_slots; loop++) {
        if (!loop->tid || !loop->is_running) continue;
        PyObject *result = PyObject_CallNoArgs(loop->is_running);
        loop->has_stopped = result != Py_True;
        Py_XDECREF(result);
        PyErr_Clear();
    }
}

void for_each_task_of_loops(task_visitor function) {
    for (struct loop *loop = loops; loop < loops + loop_slots; loop++) {
        PyObject *tasks = loop->tid ? loop->tasks : nullptr, *task;
        Py_hash_t hash;
        for (Py_ssize_t position = 0; tasks && python.next_in_set(tasks, &position, &task, &hash) > 0;)
            function(task, 1);
    }
}

bool runs_loop(PyThreadState *state) {
    for (struct loop *loop = loops; loop < loops + loop_slots; loop++)
        if (loop->tid && loop->state == state) return true;
    return false;
}

enum loop_phase loop_phase_of(PyThreadState *state, uintptr_t context) {
    for (struct loop *loop = loops; loop < loops + loop_slots; loop++) {
        if (!loop->tid || loop->state != state) continue;
        int is_entered = 0;
        if (context != loop->idle_context) peek(context + CONTEXT_IS_ENTERED, &is_entered, sizeof is_entered);
        return is_entered ? IN_CALLBACK : loop->has_stopped ? NO_LOOP : BETWEEN_CALLBACKS;
    }
    return NO_LOOP;
}

int64_t callback_time(PyThreadState *state) {
    for (struct loop *loop = loops; loop < loops + loop_slots; loop++) {
        const struct callback *callback = &loop->callback;
        if (loop->tid && loop->state == state && callback->tid && callback->version == read_context(state).version)
            return callback->elapsed_ns;
    }
    return 0;
}

bool is_running_loop(PyObject *object) {
    for (struct loop *loop = loops; loop < loops + loop_slots; loop++)
        if (loop->tid && loop->object == object && !loop->has_stopped) return true;
    return false;
}

void stalls_reset(void) {
    loop_slots = 0;
    has_slept_in_callback = false;
}
