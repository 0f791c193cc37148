/* CPU samples of the work that the kernel's tick misses.
 *
 * On a crowded core, a thread usually gets its turn right after a tick. If it sleeps or uses up its time slice before
 * the next tick, its CPU timer does not fire, however long the pattern lasts. The thread's tick clock then falls behind
 * its CPU clock. While that happens, the sampling thread polls about once per millisecond, and attributes the
 * difference between the two clocks to the stacks that it finds at work. The wake-ups of the polling also make the
 * scheduler switch threads between ticks, which lets the timers fire again.
 *
 * If the program is in step with the ticks (`crowding.c`), the polls also take a full set of samples of their own.
 * Ticks then favour one part of the program's cycle, and polls favour long bursts, so each set counts for half.
 */
#include "missed.h"

#include "budget.h"
#include "interpreter.h"

constexpr int64_t POLL_NS = MILLISECOND;
constexpr int THREADS_PER_POLL = 8; /* more active threads stretch the interval, which bounds the cost */
constexpr int POLLS_PER_SAMPLE = 3; /* of the full set: a sample costs twice as much as a poll */
constexpr int64_t POLLING_NS = 250 * MILLISECOND;
/* The clocks also differ by chance, because ticks are only samples. Polling starts when the ticks have missed this
 * share of a thread's CPU time and this many ticks more (a CUSUM test). */
constexpr double TOLERATED_SHARE = 0.2;
constexpr int TOLERATED_TICKS = 4;
/* The tick clock of a thread that gets every tick lags by up to one tick. */
constexpr double TICKS_PER_SAMPLE = 1.5;
/* A poll does not sample a thread that has used less CPU time since the last poll: it has only just woken up. */
constexpr int64_t MIN_WORK_NS = 150 * MICROSECOND;

static int64_t polling_until, twice_until;
static int64_t interval_ns = POLL_NS; /* the mean time between two polls */

/* A process starts with polling, because a fork that runs one job may end before the test has enough data. */
void start_polling(int64_t now) {
    polling_until = Py_MAX(polling_until, now + POLLING_NS);
}

void note_biased_samples(void) {
    if (log_header) log_header->has_phase_lock_on_one_core = true;
}

void sample_twice_until(int64_t end) {
    if (has_single_core()) note_biased_samples(); /* the polls compete with the program for that core */
    twice_until = Py_MAX(twice_until, end);
    polling_until = Py_MAX(polling_until, end);
}

static void compare_clocks(struct thread *thread, int64_t now, bool may_be_crowded) {
    struct tick_audit *audit = &thread->audit;
    int64_t used_ns = thread->cpu_ns - audit->cpu_ns, ticked_ns = read_clock(tick_clock_of(thread->tid));
    if (ticked_ns < 0) return; /* the thread has ended */
    int64_t missed_ns = used_ns - (ticked_ns - audit->ticked_ns);
    audit->cpu_ns = thread->cpu_ns;
    audit->ticked_ns = ticked_ns;
    audit->missed_ns = Py_MAX(audit->missed_ns + missed_ns, -tick_ns);
    audit->excess_ns = Py_MAX(audit->excess_ns + missed_ns - (int64_t)(TOLERATED_SHARE * (double)used_ns), 0);
    if (is_sampled_by_polls(thread, now)) {
        audit->missed_ns = audit->excess_ns = 0;
    } else if (audit->excess_ns > TOLERATED_TICKS * tick_ns) {
        audit->excess_ns = 0;
        if (may_be_crowded) start_polling(now);
    } else if (!audit->excess_ns && now >= polling_until) {
        audit->missed_ns = 0;
    }
}

static void sample_missed_time(struct thread *thread) {
    if (thread->audit.missed_ns < TICKS_PER_SAMPLE * tick_ns) return;
    if (!has_thread_state(thread) || !is_at_work(thread)) return;
    if (log_cpu_sample(thread, thread->audit.missed_ns)) thread->audit.missed_ns = 0;
}

/* The poll itself may have preempted the thread, so one that waits for a core is at work too. */
void sample_recent_work(struct thread *thread, int64_t used_ns, int64_t weight_ns) {
    if (used_ns < MIN_WORK_NS || !has_thread_state(thread)) return;
    if (is_at_work(thread) || activity_or_state_of(thread->tid) == ACTIVITY_RUNNABLE) log_cpu_sample(thread, weight_ns);
}

int64_t poll_missed_threads(int64_t now, bool may_be_crowded) {
    static unsigned polls;
    int active = 0;
    bool takes_samples = ++polls % POLLS_PER_SAMPLE == 0;
    samples_twice = now < twice_until;
    FOR_EACH_THREAD(thread) {
        if (!thread->state || now - thread->active_at > POLLING_NS) continue;
        active++;
        if (now < polling_until) update_cpu_clock(thread, now);
        int64_t used_ns = thread->cpu_ns - thread->audit.cpu_ns;
        if (samples_twice && takes_samples) sample_recent_work(thread, used_ns, POLLS_PER_SAMPLE * interval_ns);
        if (used_ns) compare_clocks(thread, now, may_be_crowded);
        if (now < polling_until) sample_missed_time(thread);
    }
    interval_ns = (is_budgeted ? BUDGETED_POLL_NS : POLL_NS) * (1 + active / THREADS_PER_POLL);
    return now < polling_until ? interval_ns : NEVER;
}
