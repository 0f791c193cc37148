/* Wall-clock samples of all Python threads, taken without the GIL. */
#include "wall.h"

#include "paths.h"

constexpr int ATTEMPTS = 3;

static bool is_in_scope(struct wall_cycle cycle, bool has_call) {
    return cycle.scope == ALL_THREADS || has_call == (cycle.scope == THREADS_IN_CALLS);
}

static bool is_in_call(struct thread *thread) {
    begin_peeking(READ_SAFELY);
    return calls_begun != calls_ended && peek_call(peek_context(thread->state)).identity.id;
}

/* Returns the time that a sample of the thread represents in this cycle. */
static int64_t take_weight(struct wall_sample *last, struct wall_cycle cycle) {
    if (cycle.scope == THREADS_IN_CALLS) return cycle.weight_ns;
    /* A new thread's sample has the full weight, because it also represents the threads that no cycle finds. */
    int64_t elapsed_ns = last->at ? cycle.now - last->at : cycle.weight_ns;
    last->at = cycle.now;
    return Py_MAX(elapsed_ns, 0); /* a flush may have skipped beyond `now` */
}

/* CPU work ends a doze within a few ticks. A thread that is at work when a doze has run its course has therefore only
 * just begun, and has spent the doze at its previous stack. Returns the time that was added to that stack. */
static int64_t repeat_for_doze(struct thread *thread, struct wall_cycle cycle, int64_t elapsed_ns) {
    struct wall_sample *last = &thread->wall;
    int64_t dozed_ns = Py_MIN(cycle.dozed_ns, elapsed_ns - (thread->cpu_ns - last->cpu_ns));
    if (dozed_ns <= 0 || !last->is_logged || last->has_call) return 0;
    if (activity_or_state_of(thread->tid) != ACTIVITY_RUNNABLE) return 0;
    last->repeated_ns += dozed_ns;
    last->repeats++;
    return dozed_ns;
}

/* Returns whether the thread has a new stack outside calls. */
static bool sample_thread(struct thread *thread, struct wall_cycle cycle) {
    struct wall_sample *last = &thread->wall;
    int64_t now = cycle.now, elapsed_ns = take_weight(last, cycle);
    if (last->is_logged && last->cpu_ns == thread->cpu_ns) { /* a thread that has not run still has the same stack */
        if (!is_in_scope(cycle, last->has_call)) return false;
        last->repeated_ns += elapsed_ns;
        last->repeats++;
        /* The decoder compares the threads of a call in each cycle. */
        if (last->has_call) log_repeated_wall_time(thread, now);
        return false;
    }
    if (cycle.scope != ALL_THREADS && !is_in_scope(cycle, is_in_call(thread))) return false;
    elapsed_ns -= repeat_for_doze(thread, cycle, elapsed_ns);
    log_repeated_wall_time(thread, now);
    /* A thread that returns from a subinterpreter and then only waits gets no tick that would correct its state. */
    if (thread->is_in_subinterpreter && !(has_thread_state(thread) && is_running_python(thread->state)))
        register_python_threads();
    if (!has_thread_state(thread)) {
        *last = (struct wall_sample){.at = last->at};
        return false;
    }
    struct event *event = nullptr;
    /* A running thread may change its stack while it is read. */
    for (int attempt = 0; !event && attempt < ATTEMPTS; attempt++)
        event = log_stack(EVENT_WALL, thread->tid, thread->state, READ_SAFELY);
    if (!event) {
        if (cycle.scope == ALL_THREADS) last->at -= elapsed_ns; /* left to the next cycle */
        return true;
    }
    if (is_in_scope(cycle, event->call.id)) { /* the thread may have entered or left a call meanwhile */
        event->value = elapsed_ns;
        event->count = 1;
    }
    event->detail = is_waiting_for_tasks(thread, event->call.id);
    if (event->call.id || may_be_run()) event->detail |= (uint16_t)(activity_or_state_of(thread->tid) << 1);
    event->reference = (uint64_t)now;
    uint64_t previous_hash = last->stack_hash, hash = event->call.id ? previous_hash : hash_of_sample(event);
    *last = (struct wall_sample){
        .at = last->at, .cpu_ns = thread->cpu_ns, .stack_hash = hash, .is_logged = true, .has_call = event->call.id};
    trace_thread_sample(thread, event);
    return hash != previous_hash;
}

bool sample_wall_time(struct wall_cycle cycle) {
    bool has_moved = false;
    /* Requests need the lock too, so it is released after each thread. */
    for (struct thread *thread = threads; thread < threads + thread_slots; thread++) {
        log_lock();
        if (thread->tid && thread->state && !thread->is_profiler) has_moved |= sample_thread(thread, cycle);
        log_unlock();
    }
    return has_moved;
}

void skip_wall_cycles(int64_t until, int64_t count) {
    FOR_EACH_THREAD(thread) {
        if (!thread->wall.is_logged || thread->wall.has_call || !thread->wall.at || until <= thread->wall.at) continue;
        thread->wall.repeated_ns += until - thread->wall.at;
        thread->wall.repeats += count;
        thread->wall.at = until;
    }
}
