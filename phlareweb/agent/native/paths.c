/* Follows the critical path of each call: the chain of waits and work that ended when the call ended.
 *
 * A *strand* is a thread, a greenlet, a task or a scheduled callback. Each strand of a call has a *trail*: the number
 * of the latest wall sample on the path that leads to it. A sample is logged with the number that it replaces in its
 * strand's trail. A strand that wakes or starts another one of the same call hands its trail over, which cuts off the
 * samples of the other's wait. A timer, a socket or another call has no such trail, so that wait stays on the path.
 *
 * A task or a pool's job begins with the trail of the code that started it, or of the job behind which it was queued.
 *
 * The uploader follows the numbers back from the strand that ends the call, see `decoding/paths.py`. A wake-up is never
 * logged, so the log grows only with the samples.
 *
 * Code that blocks an event loop wakes no task, but delays them. The samples of its call's other tasks therefore name
 * the blocked thread, and say whether the task has been woken since its previous sample. They also say when the running
 * callback was scheduled, from which the uploader infers the loop's iterations.
 *
 * A *reader* is a task that waits in library code, and wakes other tasks without ending, as the one that reads a
 * client's connection does. Its samples show only the line that started it, so it hands nothing over, like a socket.
 *
 * A context can outlive the callback that it was given a trail for. Since Python 3.15, for example, a transport runs
 * its first callbacks and all later reads in the same one. Unless the context is a task's, its trail therefore
 * *expires* with the callback, so that a later socket or timer does not hand an old path over.
 *
 * Greenlets are woken by their hub, for causes that cannot be seen. Each therefore keeps its own waits.
 *
 * A thread and its main greenlet are identified by the thread's id. Any other strand is identified by the address of
 * its context, so the trails of a context are removed when it is freed.
 */
#include "paths.h"

#include "contexts.h"
#include "stalls.h"

/* A shorter wait is contention for a mutex, such as that of a logger. It does not make the holder's work critical. */
constexpr int64_t MIN_LOCK_WAIT_NS = MILLISECOND;

enum { BUCKET_BITS = 11, WAYS = 8, MAX_TRAILS_PER_STRAND = 4, LOCK_BITS = 10, SAMPLED_BITS = 12 };

/* Values of `trail.sample`. The uploader never receives a sample with the second, so it does not trust that path. */
enum { NO_SAMPLE, UNKNOWN_SAMPLE };

/* Bits of a step's `detail`, as in `decoding/events.py`. */
enum { IS_MAIN_THREAD = 1, CONTINUES_WAIT = 2, IS_BETWEEN_CALLBACKS = 4 };

constexpr uint64_t EXPIRED = UINT64_MAX; /* a value of `trail.lease` */

struct trail {
    uint64_t call, sample;
    uint64_t written;     /* a value of `writes`; the trail with the lowest is evicted */
    int64_t task_cycle;   /* the latest cycle of the task sampler that this path has been counted in */
    int64_t finished_at;  /* when the thread's job for the call ended; 0 while it runs, and for other strands */
    uint64_t woken_after; /* the value of `last_sample` when the strand was last woken or started */
    uint64_t ran_after;   /* likewise, or when it last woke another strand */
    /* The latest samples on the path: of a thread or a task that waits in the application, and of a task that waits in
     * a library. The second is forgotten when the path returns to the application. */
    uint64_t application_sample, library_sample;
    uint64_t earlier_application_sample; /* `application_sample` when the strand was last woken or started */
    uint64_t lease;                      /* identifies the callback with which the trail expires; 0 if it does not */
    bool has_library_task_ended;         /* since `library_sample` */
};

/* A set-associative table. A strand has several trails while it is in nested calls. */
static struct bucket {
    _Atomic uintptr_t strands[WAYS]; /* 0: the trail is free. Also read and cleared without the lock. */
    struct trail trails[WAYS];
} *buckets;

static uint64_t writes, last_sample = UNKNOWN_SAMPLE;
static uint64_t sampled_calls[1 << SAMPLED_BITS];     /* by id; after a collision, one call's path is unknown */
static _Atomic uint16_t lock_waiters[1 << LOCK_BITS]; /* by the hash of the lock */
static int64_t last_job_end;
static destructor dealloc_context;

static struct bucket *bucket_of(uintptr_t strand) {
    return &buckets[hash_bits(strand, BUCKET_BITS)];
}

static uintptr_t strand_at(const struct bucket *bucket, int way) {
    return atomic_load_explicit(&bucket->strands[way], memory_order_relaxed);
}

static void set_strand(struct bucket *bucket, int way, uintptr_t strand) {
    atomic_store_explicit(&bucket->strands[way], strand, memory_order_relaxed);
}

static bool is_followed(uint64_t call) {
    return call && (call != RUN_ID || may_be_run());
}

/* Returns a strand's trail in a call, or NULL. If `call` is 0, returns the trail that was written last. */
static struct trail *find_trail(uintptr_t strand, uint64_t call) {
    struct bucket *bucket = bucket_of(strand);
    struct trail *found = nullptr;
    for (int way = 0; strand && way < WAYS; way++) {
        struct trail *trail = &bucket->trails[way];
        if (strand_at(bucket, way) != strand || (call && trail->call != call)) continue;
        if (!found || trail->written > found->written) found = trail;
    }
    return found && is_followed(found->call) ? found : nullptr;
}

static void note_wake_up(struct trail *trail) {
    trail->written = ++writes;
    trail->woken_after = trail->ran_after = last_sample;
    trail->earlier_application_sample = trail->application_sample;
}

static int oldest_way(const struct bucket *bucket) {
    int oldest = 0;
    for (int way = 1; way < WAYS; way++)
        if (bucket->trails[way].written < bucket->trails[oldest].written) oldest = way;
    return oldest;
}

static struct trail *set_trail(uintptr_t strand, struct trail trail) {
    struct bucket *bucket = bucket_of(strand);
    int same = -1, unused = -1, oldest_own = -1, own = 0;
    for (int way = 0; way < WAYS; way++) {
        if (!strand_at(bucket, way)) unused = way;
        if (strand_at(bucket, way) != strand) continue;
        if (bucket->trails[way].call == trail.call) same = way;
        if (!own++ || bucket->trails[way].written < bucket->trails[oldest_own].written) oldest_own = way;
    }
    /* A pool's thread keeps the trails of its finished jobs, which must not displace those of other strands. */
    int way = same >= 0 ? same : own >= MAX_TRAILS_PER_STRAND ? oldest_own : unused >= 0 ? unused : oldest_way(bucket);
    set_strand(bucket, way, strand);
    note_wake_up(&trail);
    bucket->trails[way] = trail;
    return &bucket->trails[way];
}

static struct trail *hand_over(struct trail trail, uintptr_t strand) {
    trail.finished_at = 0;
    trail.lease = 0;
    return set_trail(strand, trail);
}

static void forget_context(PyObject *context) {
    struct bucket *bucket = bucket_of((uintptr_t)context);
    for (int way = 0; way < WAYS; way++)
        if (strand_at(bucket, way) == (uintptr_t)context) set_strand(bucket, way, 0);
    stop_sharing(context);
    dealloc_context(context);
}

bool paths_open(void) {
    if (buckets) return true;
    if (!(buckets = map_zeroed(sizeof *buckets << BUCKET_BITS))) return false;
    destructor hook = forget_context;
    dealloc_context = (destructor)PyType_GetSlot(python.context_type, Py_tp_dealloc);
    return word_at(python.context_type, TYPE_DEALLOC) == (uintptr_t)dealloc_context &&
           write_memory((char *)python.context_type + TYPE_DEALLOC, &hook, sizeof hook);
}

/* What a thread is running. */
struct position {
    uintptr_t strand;
    uint64_t call; /* of its context, or 0 */
    enum loop_phase phase;
};

/* Returns the thread or greenlet that runs a context. `thread` is NULL if the caller has not registered itself. */
static uintptr_t running_strand(const struct thread *thread, uintptr_t context) {
    if (!thread) return (uintptr_t)current_tid();
    uintptr_t root = thread->main_context ? peek_root_context(context) : 0;
    return root == thread->main_context ? (uintptr_t)thread->tid : root;
}

static struct position position_of(const struct thread *thread, PyThreadState *state) {
    uintptr_t context = peek_context(state);
    enum loop_phase phase = loop_phase_of(state, context);
    uintptr_t strand = phase == IN_CALLBACK ? context : running_strand(thread, context);
    return (struct position){strand, peek_call(context).identity.id, phase};
}

static struct position own_position(void) {
    begin_peeking(READ_DIRECTLY);
    return position_of(this_thread(), PyThreadState_Get());
}

/* Returns the trail that the running code hands over, or NULL. A pool's thread reports its result after it has left
 * the call. What a loop runs between its callbacks, such as a signal handler, is not caused by the call. */
static struct trail *waking_trail(struct position position) {
    struct trail *trail = position.phase == BETWEEN_CALLBACKS ? nullptr : find_trail(position.strand, position.call);
    return trail && trail->lease != EXPIRED ? trail : nullptr;
}

/* Returns the trail that a strand's samples extend, or NULL. */
static struct trail *open_trail(struct position position) {
    struct trail *trail = find_trail(position.strand, position.call ? position.call : RUN_ID);
    return trail && !trail->finished_at ? trail : nullptr;
}

void begin_run(void) {
    log_lock();
    run_thread = current_tid();
    set_trail((uintptr_t)run_thread, (struct trail){.call = RUN_ID});
    log_unlock();
}

void begin_path(uint64_t call) {
    set_trail(own_position().strand, (struct trail){.call = call});
}

static void log_path_end(const struct trail *trail) {
    struct event *event = log_append(EVENT_PATH_END, 0, 0);
    if (!event) return;
    event->call.id = trail->call;
    event->reference = trail->sample;
}

void end_path(uint64_t call) {
    uintptr_t strand = own_position().strand;
    struct trail *trail = find_trail(strand, call);
    if (!trail) return;
    if (sampled_calls[call % (1 << SAMPLED_BITS)] == call) log_path_end(trail);
    struct bucket *bucket = bucket_of(strand);
    set_strand(bucket, (int)(trail - bucket->trails), 0);
}

void log_run_end(void) {
    const struct trail *trail = find_trail((uintptr_t)run_thread, RUN_ID);
    if (trail) log_path_end(trail);
}

uint64_t running_owner(void) {
    struct position position = own_position();
    return position.call ? position.call : open_trail(position) ? RUN_ID : 0;
}

bool has_waking_trail(void) {
    log_lock();
    bool is_found = waking_trail(own_position());
    log_unlock();
    return is_found;
}

void wake_new_context(PyObject *context) {
    log_lock();
    const struct trail *trail = waking_trail(own_position());
    if (trail) hand_over(*trail, (uintptr_t)context);
    log_unlock();
}

static bool is_reader(const struct trail *waker, const struct trail *woken) {
    if (waker->library_sample <= waker->application_sample || waker->application_sample > woken->ran_after)
        return false;
    /* A client that is closed awaits the end of its reader. Since it started that task, it has had other waits. */
    if (waker->has_library_task_ended) return woken->earlier_application_sample > waker->application_sample;
    /* If no code is known to be the application's, the woken task's samples say no more than the waker's. */
    return woken->application_sample && woken->application_sample >= waker->application_sample;
}

/* Returns the context's new trail, or NULL if the running code has handed none over. */
static struct trail *wake_from(struct position position, uintptr_t context, bool is_join) {
    struct trail *woken = find_trail(context, 0), *waker = waking_trail(position);
    begin_peeking(READ_SHARED);
    uint64_t call = waker ? peek_call(context).identity.id : 0;
    if (waker) {
        waker->ran_after = last_sample;
        waker->has_library_task_ended |= is_join;
    }
    bool is_same_call = waker && waker->call == (call ? call : RUN_ID);
    bool has_own_path = is_same_call && woken && woken->call == waker->call;
    if (is_same_call && !(has_own_path && is_reader(waker, woken))) {
        struct trail trail = *waker;
        if (has_own_path) { /* a callback has none, and only passes the wake-up on */
            trail.has_library_task_ended = false;
            if (woken->application_sample > woken->library_sample) trail.library_sample = NO_SAMPLE;
        }
        return hand_over(trail, context);
    }
    if (woken) note_wake_up(woken);
    return nullptr;
}

void wake_context(PyObject *context, bool is_join) {
    log_lock();
    wake_from(own_position(), (uintptr_t)context, is_join);
    log_unlock();
}

uint64_t wake_callback(PyObject *context, bool is_join) {
    log_lock();
    const struct trail *previous = find_trail((uintptr_t)context, 0);
    bool is_of_task = previous && !previous->lease;
    struct trail *trail = wake_from(own_position(), (uintptr_t)context, is_join);
    uint64_t lease = trail &&!is_of_task ? trail->lease = ++writes : 0;
    log_unlock();
    return lease;
}

void expire_lease(uintptr_t context, uint64_t lease) {
    log_lock();
    struct bucket *bucket = bucket_of(context);
    for (struct trail *trail = bucket->trails; trail < bucket->trails + WAYS; trail++)
        if (trail->lease == lease) trail->lease = EXPIRED;
    log_unlock();
}

/* Such a task has no link. If it ran only library code, the line that waits for it says more than its stack. */
void wake_context_after(PyObject *context, PyObject *finished) {
    log_lock();
    begin_peeking(READ_DIRECTLY);
    struct position position = {(uintptr_t)finished, peek_call((uintptr_t)finished).identity.id, IN_CALLBACK};
    wake_from(position, (uintptr_t)context, false);
    log_unlock();
}

void wake_loop_thread(void) {
    struct thread *thread = this_thread();
    if (thread) thread->has_stopped_loop = true;
    log_lock();
    struct position position = own_position();
    const struct trail *trail = position.phase == IN_CALLBACK ? waking_trail(position) : nullptr;
    uintptr_t runner = trail ? running_strand(thread, position.strand) : 0;
    if (trail && find_trail(runner, trail->call)) hand_over(*trail, runner);
    log_unlock();
}

/* Returns the trail of a task in the call or run of the running code, or NULL. */
static const struct trail *trail_of_sibling(struct position position, PyObject *context) {
    const struct trail *own = open_trail(position);
    return own ? find_trail((uintptr_t)context, own->call) : nullptr;
}

uint64_t activity_rank(PyObject *context) {
    log_lock();
    const struct trail *trail = trail_of_sibling(own_position(), context);
    uint64_t rank = trail ? trail->written : 0;
    log_unlock();
    return rank;
}

void join_context(PyObject *context) {
    log_lock();
    struct position position = own_position();
    const struct trail *trail = trail_of_sibling(position, context);
    if (trail) hand_over(*trail, position.strand);
    log_unlock();
}

static _Atomic uint16_t *waiters_of(uintptr_t lock) {
    return &lock_waiters[hash_bits(lock, LOCK_BITS)];
}

/* Every acquisition comes here, so this takes no lock. Under the GIL, it needs no atomic addition either. */
static void count_waiter(uintptr_t lock, int change) {
    _Atomic uint16_t *waiters = waiters_of(lock);
    if (IS_FREE_THREADED)
        *waiters += change;
    else
        atomic_store_explicit(waiters, *waiters + change, memory_order_relaxed);
}

bool begin_lock_wait(struct thread *thread, PyObject *lock, int64_t since) {
    struct lock_wait *wait = &thread->lock_wait;
    if (wait->lock) return false; /* a signal handler has interrupted another wait */
    atomic_store_explicit(&wait->call, 0, memory_order_relaxed);
    atomic_store_explicit(&wait->since, since, memory_order_relaxed);
    atomic_store_explicit(&wait->lock, (uintptr_t)lock, memory_order_release);
    count_waiter((uintptr_t)lock, 1);
    return true;
}

void end_lock_wait(struct thread *thread) {
    struct lock_wait *wait = &thread->lock_wait;
    if (!wait->lock) return; /* a signal handler has forked, or restarted the profiler */
    count_waiter(wait->lock, -1);
    atomic_store_explicit(&wait->lock, 0, memory_order_relaxed);
    if (!wait->call) return;
    log_lock();
    struct position position = own_position();
    const struct trail *own = open_trail(position);
    /* A library's event loop in another thread runs none of the caller's code, so the waiting line says more. */
    bool is_of_caller = !wait->is_from_task || is_waiting_for_tasks(thread, position.call);
    if (own && own->call == wait->call && is_of_caller)
        set_trail(position.strand, (struct trail){.call = wait->call, .sample = wait->sample});
    log_unlock();
}

void wake_lock_waiters(PyObject *lock) {
    if (!*waiters_of((uintptr_t)lock)) return;
    log_lock();
    struct position position = own_position();
    const struct trail *trail = waking_trail(position);
    int64_t now = read_clock(CLOCK_MONOTONIC);
    FOR_EACH_THREAD(thread) {
        struct lock_wait *wait = &thread->lock_wait;
        if (wait->lock != (uintptr_t)lock || now - wait->since < MIN_LOCK_WAIT_NS) continue;
        wait->call = trail ? trail->call : 0;
        wait->sample = trail ? trail->sample : NO_SAMPLE;
        wait->is_from_task = position.phase == IN_CALLBACK;
    }
    log_unlock();
}

int64_t join_worker(pid_t tid, int64_t since) {
    log_lock();
    struct position position = own_position();
    const struct trail *own = open_trail(position), *worker = own ? find_trail((uintptr_t)tid, own->call) : nullptr;
    if (worker && worker->finished_at > since) {
        since = worker->finished_at;
        hand_over(*worker, position.strand);
    }
    log_unlock();
    return since;
}

void note_path_in_link(struct stack_link *link) {
    link->strand = own_position().strand;
    const struct trail *trail = find_trail(link->strand, link->call);
    link->sample = trail ? trail->sample : UNKNOWN_SAMPLE;
    link->captured_after = last_job_end;
}

/* A thread that does not run adds to its latest sample, which must no longer grow once another path has it. */
static void close_latest_sample(uintptr_t strand) {
    FOR_EACH_THREAD(thread) {
        if ((uintptr_t)thread->tid != strand) continue;
        log_repeated_wall_time(thread, 0);
        thread->wall.is_logged = false;
    }
}

void begin_job_path(const struct stack_link *link) {
    uintptr_t worker = own_position().strand;
    const struct trail *previous = find_trail(worker, link->call), *submitter = find_trail(link->strand, link->call);
    if (previous && previous->finished_at > link->captured_after) { /* it was queued behind a job of the same call */
        hand_over(*previous, worker);
    } else if (submitter) { /* its samples since then are the job's time in the queue */
        hand_over(*submitter, worker);
        close_latest_sample(link->strand);
    } else {
        set_trail(worker, (struct trail){.call = link->call, .sample = link->sample});
    }
}

void end_job_path(const struct stack_link *link) {
    struct trail *trail = find_trail(own_position().strand, link->call);
    if (!trail) return;
    trail->finished_at = last_job_end = read_clock(CLOCK_MONOTONIC);
    trail->written = ++writes;
}

/* Returns NULL if the log is full. */
static struct event *extend(struct trail *trail, pid_t tid, uint16_t detail) {
    struct event *event = log_append(EVENT_PATH_STEP, tid, 0);
    if (!event) return nullptr;
    event->call.id = trail->call;
    event->reference = trail->sample;
    event->value = (int64_t)(trail->sample = ++last_sample);
    event->detail = detail;
    trail->written = ++writes;
    if (trail->call != RUN_ID) sampled_calls[trail->call % (1 << SAMPLED_BITS)] = trail->call;
    return event;
}

/* A callback without a trail serves a socket or a timer. It must not get one, or it would hand that over. */
void trace_thread_sample(struct thread *thread, const struct event *sample) {
    struct position position = position_of(thread, thread->state);
    if (position.call != sample->call.id) return;
    struct trail *trail = open_trail(position);
    if (!trail && position.phase != IN_CALLBACK && is_followed(position.call))
        trail = set_trail(position.strand, (struct trail){.call = position.call, .sample = UNKNOWN_SAMPLE});
    uint16_t detail = (thread->tid == run_thread ? IS_MAIN_THREAD : 0) |
                      (position.phase == BETWEEN_CALLBACKS ? IS_BETWEEN_CALLBACKS : 0);
    if (!trail || !extend(trail, thread->tid, detail)) return;
    if (position.phase == IN_CALLBACK)
        thread->wall.callback_sample = trail->sample;
    else
        trail->application_sample = trail->sample;
}

void trace_task_sample(uintptr_t context, const struct event *sample, struct stack_link link,
                       struct running_callback running) {
    uint64_t call = sample->call.id ? sample->call.id : RUN_ID;
    struct trail *trail = find_trail(context, call);
    /* An eager task starts without a wake-up. A task that a timer or a socket has started has no link either. */
    if (!trail && is_followed(call) && (link.site || call != RUN_ID))
        trail = set_trail(context, (struct trail){.call = call, .sample = link.site ? link.sample : UNKNOWN_SAMPLE});
    if (!trail || trail->task_cycle == (int64_t)sample->reference) return;
    trail->task_cycle = (int64_t)sample->reference;
    trail->lease = 0; /* a wrapper around the task's steps has hidden that this is a task */
    struct event *step = extend(trail, running.blocked_thread, trail->sample > trail->woken_after ? CONTINUES_WAIT : 0);
    if (!step) return;
    step->count = (int64_t)(running.call ? running.woken_after : last_sample);
    if (has_application_frame())
        trail->application_sample = trail->sample;
    else
        trail->library_sample = trail->sample;
    trail->has_library_task_ended = false;
}

void trace_greenlet_sample(uintptr_t strand, const struct event *sample) {
    struct trail *trail = open_trail((struct position){strand, sample->call.id, NO_LOOP});
    if (!trail || trail->task_cycle == (int64_t)sample->reference) return;
    trail->task_cycle = (int64_t)sample->reference;
    extend(trail, 0, strand == (uintptr_t)run_thread ? IS_MAIN_THREAD : 0);
}

struct running_callback skip_running_task(const struct thread *thread, int64_t cycle) {
    struct position position = position_of(thread, thread->state);
    struct trail *trail = open_trail(position);
    if (trail) trail->task_cycle = cycle;
    if (!trail || position.phase != IN_CALLBACK) return (struct running_callback){0};
    /* Since the thread's latest sample, the callback has been running, or queued behind others that were. */
    bool is_blocked = thread->wall.callback_sample > trail->woken_after;
    return (struct running_callback){trail->call, trail->woken_after, is_blocked ? thread->tid : 0};
}
