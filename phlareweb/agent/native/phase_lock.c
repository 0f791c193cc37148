/* CPU samples of the threads that are phase-locked to the kernel's tick.
 *
 * The period of a loop on a fixed schedule is often a multiple of half a tick: 10 ms, 100 ms, 1 s. The ticks then hit
 * the same one or two points of each burst of work (`tick_pattern.c`), or none, even on an idle machine. Such a thread
 * is sampled by polls at random times instead, 100 times per second, or 50 under the budget.
 */
#include "phase_lock.h"

#include "budget.h"
#include "missed.h"

#include <sched.h>
#include <sys/syscall.h>

constexpr int64_t POLL_NS = 10 * MILLISECOND;
constexpr int THREADS_PER_POLL = 8; /* more locked threads stretch the interval, which bounds the cost */
/* In CPU time. Without a phase lock, the chance that no tick hits so much work is e^-16. */
constexpr int TICKS_PER_CHECK = 16;
/* Polling takes about 0.5 % of a core, which is too much for a thread that only does housekeeping. */
constexpr double MIN_UTILIZATION = 0.002;
/* Long, so that a loop whose phase drifts is not sampled by polls at some phases and by ticks at others. */
constexpr int64_t HOLD_NS = 60 * SECOND;
constexpr uint64_t SHORTEST_SLICE_NS = 100 * MICROSECOND;
constexpr int64_t NOT_DUE = INT64_MAX;

static int64_t poll_due = NOT_DUE, interval_ns; /* the next poll, and the mean time between two */

static void schedule_poll(int64_t now, int locked_threads) {
    interval_ns = (is_budgeted ? BUDGETED_POLL_NS : POLL_NS) * (1 + locked_threads / THREADS_PER_POLL);
    poll_due = locked_threads ? now + jittered(interval_ns) : NOT_DUE;
}

static bool has_phase_lock(struct thread *thread, int64_t now) {
    struct phase_check last = thread->phase.check;
    int64_t used_ns = thread->cpu_ns - last.cpu_ns;
    if (used_ns < TICKS_PER_CHECK * tick_ns) return false;
    thread->phase.check = (struct phase_check){now, thread->cpu_ns, read_clock(tick_clock_of(thread->tid))};
    bool has_periodic_ticks = atomic_exchange(&thread->phase.has_periodic_ticks, false);
    bool has_no_ticks = thread->phase.check.ticked_ns == last.ticked_ns;
    return (has_periodic_ticks || has_no_ticks) && (double)used_ns >= MIN_UTILIZATION * (double)(now - last.at);
}

/* The beginning of the kernel's `struct sched_attr`, which the C libraries do not all declare. */
struct scheduling {
    uint32_t size, policy;
    uint64_t flags;
    int32_t nice;
    uint32_t priority;
    uint64_t slice_ns, deadline_ns, period_ns;
};

/* Since Linux 6.12, a thread may ask for a short time slice, and then preempts the running thread when it wakes up. An
 * older kernel accepts the request, but does not report the slice. */
static bool shorten_own_slice(void) {
    struct scheduling own = {};
    if (syscall(SYS_sched_getattr, 0, &own, sizeof own, 0) != 0 || own.policy != SCHED_OTHER) return false;
    if (own.slice_ns == SHORTEST_SLICE_NS) return true;
    own.slice_ns = SHORTEST_SLICE_NS;
    return syscall(SYS_sched_setattr, 0, &own, 0) == 0 && syscall(SYS_sched_getattr, 0, &own, sizeof own, 0) == 0 &&
           own.slice_ns == SHORTEST_SLICE_NS;
}

void check_phase_locks(int64_t now) {
    FOR_EACH_THREAD(thread) {
        if (!thread->state || !has_phase_lock(thread, now)) continue;
        /* A poll that waits for the end of a burst is as biased as a tick. If other programs use the core, even a short
         * slice does not always prevent that. */
        if (has_single_core()) {
            note_biased_samples();
            if (!shorten_own_slice()) continue;
        }
        if (now >= thread->phase.locked_until) thread->phase.polled_cpu_ns = thread->cpu_ns;
        thread->phase.locked_until = now + HOLD_NS;
        if (poll_due == NOT_DUE) schedule_poll(now, 1);
    }
}

static void poll_thread(struct thread *thread, int64_t now) {
    update_cpu_clock(thread, now);
    int64_t used_ns = thread->cpu_ns - thread->phase.polled_cpu_ns;
    thread->phase.polled_cpu_ns = thread->cpu_ns;
    if (is_sampled_by_polls(thread, now)) sample_recent_work(thread, used_ns, interval_ns);
}

int64_t poll_locked_threads(int64_t now) {
    if (now < poll_due) return poll_due;
    int locked_threads = 0;
    log_lock();
    FOR_EACH_THREAD(thread) {
        if (now >= thread->phase.locked_until) continue;
        locked_threads++;
        poll_thread(thread, now);
    }
    log_unlock();
    schedule_poll(now, locked_threads);
    return poll_due;
}
