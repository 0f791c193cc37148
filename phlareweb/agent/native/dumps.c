/* Dumps of all threads, with the locks that they wait for. They are taken without the GIL; `tasks.c` adds the tasks.
 *
 * The reader requests a dump through the log's header. A process that SIGTERM kills cannot respond, so one whose
 * report will be printed also takes routine dumps, within a small share of a core. So does one in which a call has long
 * been waiting for a lock, so that the uploader can send the holder.
 *
 * The threads are not stopped, so they are read at different instants. Only waits and holds that began before the dump
 * are logged. They were all in progress when it began, so a cycle among them is real.
 */
#include "dumps.h"

#include "holds.h"
#include "stacks.h"
#include "stalls.h"
#include "threads.h"

constexpr int ATTEMPTS = 5;
constexpr double MAX_ROUTINE_CPU_SHARE = 0.0005;
/* The pause between routine dumps is this fraction of the time since the first, within the bounds below. */
constexpr int AGE_PER_PAUSE = 10;
constexpr int64_t MIN_ROUTINE_PAUSE_NS = 100 * MILLISECOND;
constexpr int64_t MAX_ROUTINE_PAUSE_NS = SECOND;
constexpr int64_t LONG_LOCK_WAIT_NS = SECOND;

/* Bits of `detail`, as in `decoding/dumps.py`. */
enum { HOLDS_GIL = 8, RUNS_LOOP = 16, IS_IN_CALLBACK = 32 }; /* of a thread, above its activity */

enum { HAS_BLOCK = 1, IS_FROM_PARENT = 2 }; /* of a lock */

enum { TASKS_FOLLOW = 1, LACKS_HOLDS = 2 }; /* of the end */

void pace_dumps(struct dump_pace *pace, int64_t now, int64_t cpu_ns) {
    if (!pace->first_at) pace->first_at = now;
    int64_t by_age_ns = Py_MIN((now - pace->first_at) / AGE_PER_PAUSE, MAX_ROUTINE_PAUSE_NS);
    /* A single slow dump, as the first with its page faults, must not leave a gap of seconds. */
    int64_t affordable_ns = (int64_t)((double)Py_MIN(cpu_ns, pace->cpu_ns) / MAX_ROUTINE_CPU_SHARE);
    pace->cpu_ns = cpu_ns;
    pace->due = now + Py_MAX(Py_MAX(by_age_ns, MIN_ROUTINE_PAUSE_NS), affordable_ns);
}

uint64_t requested_dump(void) {
    log_lock();
    uint64_t request = log_header ? atomic_exchange(&log_header->dump_request, 0) : 0;
    log_unlock();
    return request;
}

bool wants_routine_dumps(void) {
    log_lock();
    bool is_wanted = log_header && log_header->wants_routine_dumps;
    log_unlock();
    return is_wanted;
}

bool has_long_lock_wait(int64_t now) {
    bool is_found = false;
    struct hold hold;
    log_lock();
    FOR_EACH_THREAD(thread) {
        uintptr_t lock = thread->wall.has_call ? thread->lock_wait.lock : 0;
        is_found = is_found || (lock && now - thread->lock_wait.since >= LONG_LOCK_WAIT_NS && copy_hold(lock, &hold));
    }
    log_unlock();
    return is_found;
}

/* Returns 0 if the holder has ended, or was lost in a fork. The thread that forks has a new id in the child. */
static pid_t holding_thread(const struct hold *hold) {
    bool is_from_parent = hold->since < process_began_at;
    FOR_EACH_THREAD(thread) {
        if (is_from_parent ? thread->tid == process_id && thread->state == hold->state : thread->tid == hold->tid)
            return thread->tid;
    }
    return 0;
}

/* The code of the outer frames may have been freed since, so fewer are tried next. */
static struct event *log_taking_frames(const struct hold *hold) {
    struct event *event = nullptr;
    for (int count = HOLD_FRAMES; !event && count >= 0; count--) {
        begin_stack(READ_SAFELY);
        for (int index = 0; index < count && hold->frames[index].code; index++)
            add_position(hold->frames[index].code, hold->frames[index].instruction);
        event = end_stack(EVENT_DUMP_LOCK, 0, 0);
    }
    return event;
}

static void log_lock_wait(const struct thread *thread, int64_t began) {
    uintptr_t lock = thread->lock_wait.lock;
    int64_t since = thread->lock_wait.since;
    struct hold hold;
    bool is_held = lock && copy_hold(lock, &hold) && hold.since < began;
    if (!lock || since >= began || thread->lock_wait.lock != lock || thread->lock_wait.since != since) return;
    struct event *event = is_held ? log_taking_frames(&hold) : log_append(EVENT_DUMP_LOCK, 0, 0);
    if (!event) return;
    event->reference = lock;
    event->value = since;
    if (!is_held) return;
    event->thread = (uint32_t)holding_thread(&hold);
    event->count = hold.since;
    event->call.id = hold.context;
    event->detail = (hold.has_block ? HAS_BLOCK : 0) | (hold.since < process_began_at ? IS_FROM_PARENT : 0);
}

static void log_thread(struct thread *thread, int64_t began) {
    struct event *event = nullptr;
    for (int attempt = 0; !event && attempt < ATTEMPTS; attempt++)
        event = log_stack(EVENT_DUMP_THREAD, thread->tid, thread->state, READ_SAFELY);
    if (!event && !(event = log_append(EVENT_DUMP_THREAD, thread->tid, 0))) return;
    begin_peeking(READ_SAFELY);
    event->reference = peek_context(thread->state);
    enum loop_phase phase = loop_phase_of(thread->state, event->reference);
    event->value = read_clock(cpu_clock_of(thread->tid)) == thread->cpu_ns ? thread->active_at : began;
    event->count = phase == IN_CALLBACK ? callback_time(thread->state) : 0;
    char text[160] = {0};
    bool has_text = read_thread_file(thread->tid, "/syscall", text, sizeof text - 1);
    event->detail = (uint16_t)(has_text ? activity_in(text) : activity_or_state_of(thread->tid));
    if (!IS_FREE_THREADED && holds_gil(thread->state)) event->detail |= HOLDS_GIL;
    if (phase != NO_LOOP) event->detail |= phase == IN_CALLBACK ? RUNS_LOOP | IS_IN_CALLBACK : RUNS_LOOP;
    if (has_text) log_bytes(EVENT_DUMP_SYSTEM_CALL, thread->tid, text, strlen(text));
    log_lock_wait(thread, began);
}

void dump_threads(uint64_t request, bool tasks_follow) {
    int64_t began = read_clock(CLOCK_MONOTONIC), count = 0;
    log_lock();
    register_python_threads();
    log_unlock();
    /* Requests need the lock too, so it is released after each thread. */
    for (struct thread *thread = threads; thread < threads + thread_slots; thread++) {
        log_lock();
        if (has_thread_state(thread)) log_thread(thread, began), count++;
        log_unlock();
    }
    log_lock();
    struct event *event = log_append(EVENT_DUMP_THREADS_END, 0, 0);
    if (event) {
        event->reference = request;
        event->value = began;
        event->count = count;
        event->detail = (tasks_follow ? TASKS_FOLLOW : 0) | (IS_FREE_THREADED ? LACKS_HOLDS : 0);
    }
    log_unlock();
}
