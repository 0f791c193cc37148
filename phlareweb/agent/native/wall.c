/* Wall-clock samples of all Python threads, taken without the GIL. */
#include "wall.h"

#include "stacks.h"
#include "threads.h"

#define ATTEMPTS 3

/* Returns whether the thread has a new stack outside calls. */
static bool sample_thread(struct thread *thread, int64_t previous_cycle, int64_t now) {
    struct wall_sample *last = &thread->wall;
    /* A new thread's sample has the full weight, because it also represents the threads that no cycle finds. */
    if (!last->at) last->at = previous_cycle;
    int64_t elapsed_ns = Py_MAX(now - last->at, 0); /* a flush may have skipped beyond `now` */
    if (last->is_logged && last->cpu_ns == thread->cpu_ns) { /* a thread that has not run still has the same stack */
        last->at = now;
        last->repeated_ns += elapsed_ns;
        last->repeats++;
        /* The decoder compares the threads of a call in each cycle. */
        if (last->has_call) log_repeated_wall_time(thread, now);
        return false;
    }
    log_repeated_wall_time(thread, now);
    if (!has_thread_state(thread)) {
        *last = (struct wall_sample){.at = now};
        return false;
    }
    struct event *event = NULL;
    /* A running thread may change its stack while it is read. */
    for (int attempt = 0; !event && attempt < ATTEMPTS; attempt++)
        event = log_stack(EVENT_WALL, thread->tid, thread->state, READ_SAFELY);
    if (!event) return true;
    event->value = elapsed_ns;
    event->count = 1;
    event->detail = is_waiting_for_tasks(thread, event->call.id);
    if (event->call.id) event->detail |= (uint16_t)(activity_or_state_of(thread->tid) << 1);
    event->reference = (uint64_t)now;
    uint64_t previous_hash = last->stack_hash, hash = event->call.id ? previous_hash : hash_of_sample(event);
    *last = (struct wall_sample){.at = now, .cpu_ns = thread->cpu_ns, .stack_hash = hash, .is_logged = true,
                                 .has_call = event->call.id};
    return hash != previous_hash;
}

bool sample_wall_time(int64_t previous_cycle, int64_t now) {
    bool has_moved = false;
    /* Requests need the lock too, so it is released after each thread. */
    for (struct thread *thread = threads; thread < threads + thread_slots; thread++) {
        log_lock();
        if (thread->tid && thread->state && !thread->is_profiler)
            has_moved |= sample_thread(thread, previous_cycle, now);
        log_unlock();
    }
    return has_moved;
}

void skip_wall_cycles(int64_t until, int64_t count) {
    FOR_EACH_THREAD(thread) {
        if (!thread->wall.is_logged || until <= thread->wall.at) continue;
        thread->wall.repeated_ns += until - thread->wall.at;
        thread->wall.repeats += count;
        thread->wall.at = until;
    }
}
