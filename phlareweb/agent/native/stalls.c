/* Event-loop stalls: the sampling thread samples the stack of each callback that it sees twice in a row.
 *
 * asyncio, uvloop and Trio run every callback inside `Context.run`, and CPython counts a thread's context switches.
 * While that counter stands still and a context is entered, the loop is in one and the same callback. So the loop
 * itself does no work for this, and a loop that is saturated with short callbacks is not mistaken for a blocked one.
 *
 * A loop is polled four times per threshold, but only once after its process has been idle for ten seconds. A call or
 * CPU work ends that at once, but a callback that sleeps is seen late. Such a callback usually recurs, so the first one
 * restores the rate for good.
 *
 * A poll costs mostly its wake-up. Since Python 3.14, a context watcher can note when each callback begins, so a poll
 * that finds one also knows its age. Under a budget, the loops are then polled just often enough to find every stall
 * before it reaches the threshold. Its beginning has only one stack, so a stall restores the full rate for a while.
 * A *dormant* loop, such as that of gunicorn's master, runs no callbacks. It is not polled until the watcher sees one.
 *
 * Wrapping callbacks is slow and misses uvloop; a heartbeat cannot distinguish a blocked loop from a busy one.
 */
#include "stalls.h"

#include "budget.h"
#include "stacks.h"

#include <dlfcn.h>

constexpr int MAX_LOOPS = 256;
constexpr int PERIODS_PER_IDLE_POLL = 4; /* `schemas.POLLS_PER_THRESHOLD`, so that a stall is still seen */
constexpr int PERIODS_PER_BUDGETED_POLL = PERIODS_PER_IDLE_POLL - 1;
constexpr int64_t FULL_RATE_AFTER_STALL_NS = 60 * SECOND;
constexpr int64_t DORMANT_AFTER_NS = SECOND; /* for more frequent callbacks, a wake-up costs as much as the polls */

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
    _Atomic int64_t switched_at;    /* the thread's latest context switch, up to a tick early */

    /* The sampling thread's record of the running callback. Without one, `tid` is 0. */
    struct callback {
        pid_t tid;
        uint64_t version;
        int64_t seen_at, cpu_ns, process_cpu_ns; /* the clocks at the last poll */
        int64_t elapsed_ns, blocked_ns, logged_ns;
    } callback;
} loops[MAX_LOOPS];

static atomic_int loop_slots; /* slots in use are below this index */

static atomic_bool is_polling_loops;
static _Atomic(void (*)(void)) on_resume;

static _Atomic int64_t period_ns;
static int64_t polled_at;
static int64_t pause_ns;           /* from the last poll to the next */
static int64_t full_rate_until;    /* under a budget */
static bool has_running_callback;  /* at the last poll */
static bool has_long_callback;     /* likewise, one that has run for a period */
static bool has_slept_in_callback; /* without ending the idle time */

static atomic_bool has_context_watcher;
static THREAD_LOCAL struct loop *own_loop; /* the slot that this thread had last */

static void resume_polling(void) {
    if (!is_polling_loops && !atomic_exchange(&is_polling_loops, true) && is_recording) on_resume();
}

static int note_context_switch([[maybe_unused]] int event, [[maybe_unused]] PyObject *context) {
    if (!own_loop || own_loop->state != PyThreadState_Get()) return 0;
    int64_t now = read_clock(CLOCK_MONOTONIC_COARSE);
    if (own_loop->switched_at == now) return 0; /* the loop cannot have become dormant within one tick */
    own_loop->switched_at = now;
    resume_polling();
    return 0;
}

/* An interpreter has few slots for watchers. Without one, the loops are polled at the full rate. */
static void add_context_watcher(void) {
    static atomic_bool is_attempted;
    if (atomic_exchange(&is_attempted, true)) return;
    int (*add_watcher)(typeof(note_context_switch) *) = dlsym(RTLD_DEFAULT, "PyContext_AddWatcher");
    has_context_watcher = add_watcher && add_watcher(note_context_switch) >= 0;
    PyErr_Clear();
}

static bool knows_callback_ages(void) {
    return is_budgeted && has_context_watcher;
}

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
    if (elapsed_ns > pause_ns + period_ns)
        elapsed_ns = Py_MAX(period_ns, cpu_ns); /* the process may have been stopped */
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

/* Begins the record of a callback that a poll sees for the first time. Returns whether it has time to add already. */
static bool begin_callback(struct loop *loop, struct callback now) {
    struct callback previous = loop->callback;
    int64_t switched_at = loop->switched_at;
    loop->callback = now;
    /* A switch of greenlets counts as a new callback too, but is not reported to watchers. */
    if (!knows_callback_ages() || switched_at < previous.seen_at - period_ns) {
        loop->callback.seen_at = read_clock(CLOCK_MONOTONIC);
        return false;
    }
    /* `decoding/stalls.py` adds the half period by which a poll at the full rate is late on average. */
    loop->callback.seen_at = switched_at + period_ns / 2;
    if (now.seen_at - switched_at < period_ns) return false;
    /* These clocks include earlier callbacks, but `add_blocked_time` adds no more than the elapsed time. */
    loop->callback.cpu_ns = Py_MIN(previous.cpu_ns, now.cpu_ns); /* the slot may have been another thread's */
    loop->callback.process_cpu_ns = previous.process_cpu_ns;
    return true;
}

static void poll_loop(struct loop *loop, pid_t tid, bool is_long_idle) {
    /* The clock is read before the context, and after it when a record begins, so a measured interval lies within the
     * callback. */
    struct callback now = {.seen_at = read_clock(CLOCK_MONOTONIC)}, *callback = &loop->callback;
    struct context_state found = read_context(loop->state);
    bool is_running = is_in_callback(loop, found.context);
    if (is_running || knows_callback_ages()) {
        now.cpu_ns = read_clock(cpu_clock_of(tid));
        now.process_cpu_ns = read_clock(CLOCK_PROCESS_CPUTIME_ID);
    }
    if (!is_running) {
        *callback = now;
        return;
    }
    has_running_callback = true;
    now.tid = tid;
    now.version = found.version;
    if ((callback->tid != tid || callback->version != found.version) && !begin_callback(loop, now)) return;
    has_long_callback = true;
    enum thread_activity activity = activity_or_state_of(tid);
    add_blocked_time(callback, &now, activity);
    if (is_long_idle && is_asleep(activity)) has_slept_in_callback = true;
    if (callback->blocked_ns >= PERIODS_PER_IDLE_POLL * period_ns)
        full_rate_until = now.seen_at + FULL_RATE_AFTER_STALL_NS;
    if (callback->blocked_ns > callback->logged_ns) log_stall(loop, activity);
}

static int periods_until_poll(bool is_long_idle) {
    if (is_long_idle && !has_running_callback && !has_slept_in_callback) return PERIODS_PER_IDLE_POLL;
    return knows_callback_ages() && !has_long_callback && polled_at >= full_rate_until ? PERIODS_PER_BUDGETED_POLL : 1;
}

bool has_loops(void) {
    for (struct loop *loop = loops; loop < loops + loop_slots; loop++)
        if (loop->tid) return true;
    return false;
}

static bool are_loops_dormant(int64_t now) {
    for (struct loop *loop = loops; loop < loops + loop_slots; loop++)
        if (loop->tid && (!has_context_watcher || now - loop->switched_at < DORMANT_AFTER_NS)) return false;
    return !has_running_callback;
}

int64_t poll_loops(int64_t now, bool is_long_idle) {
    if (now - polled_at >= period_ns) {
        polled_at = now;
        has_running_callback = has_long_callback = false;
        for (struct loop *loop = loops; loop < loops + loop_slots; loop++) {
            pid_t tid = loop->tid;
            if (tid && !loop->has_stopped) poll_loop(loop, tid, is_long_idle);
        }
        is_polling_loops = false; /* first, so that a loop or callback that starts meanwhile is not missed */
    }
    if (has_loops() && !(is_long_idle && are_loops_dormant(now))) is_polling_loops = true;
    pause_ns = period_ns * periods_until_poll(is_long_idle);
    return is_polling_loops ? polled_at + pause_ns : now + NEVER;
}

static struct loop *find_loop(pid_t tid) {
    for (struct loop *loop = loops; loop < loops + loop_slots; loop++)
        if (loop->tid == tid) return loop;
    return nullptr;
}

void watch_loop(PyObject *object, PyObject *is_running, PyObject *tasks, int64_t poll_period_ns,
                bool is_caller_in_callback, void (*wake_sampler)(void)) {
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
    loop->switched_at = read_clock(CLOCK_MONOTONIC_COARSE);
    on_resume = wake_sampler;
    period_ns = poll_period_ns;
    loop->tid = current_tid();
    own_loop = loop;
    add_context_watcher();
    resume_polling();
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
    full_rate_until = 0;
}
