/* Detects a program whose work falls into step with the kernel's tick.
 *
 * A thread that wakes up on a crowded core often gets its turn at the next tick. If it then works for less than a tick
 * or two, the ticks hit the same parts of its cycle again and again. Their number is still right, so the clocks that
 * `missed.c` compares show nothing. The signs are short bursts of work, and long waits for a core.
 */
#include "crowding.h"

#include <sys/resource.h>

constexpr int MAX_BURST_TICKS = 2;
/* The mean per turn on a core. A wake-up on an idle core takes a few microseconds. */
constexpr int64_t MIN_WAIT_NS = 100 * MICROSECOND;
/* Per check, for the running and for the ended threads each. */
constexpr int MAX_THREADS_READ = 8;

/* Since the last check. */
static struct core_waits total;
static int64_t ended_threads;

int64_t count_sleeps(void) {
    struct rusage process, own;
    bool is_known = getrusage(RUSAGE_SELF, &process) == 0 && getrusage(RUSAGE_THREAD, &own) == 0;
    return is_known ? process.ru_nvcsw - own.ru_nvcsw : 0;
}

static void add_core_waits(struct thread *thread) {
    char text[64] = {0}, *end;
    if (!read_thread_file(thread->tid, "/schedstat", text, sizeof text - 1) || !(end = strchr(text, ' '))) return;
    struct core_waits waits;
    waits.waited_ns = strtoll(end, &end, 10);
    waits.turns = strtoll(end, nullptr, 10);
    total.waited_ns += waits.waited_ns - thread->core_waits.waited_ns;
    total.turns += waits.turns - thread->core_waits.turns;
    thread->core_waits = waits;
}

void record_final_core_waits(struct thread *thread) {
    if (ended_threads++ < MAX_THREADS_READ) add_core_waits(thread);
}

bool is_in_step_with_ticks(int64_t since, int64_t now, int64_t cpu_ns, int64_t sleeps) {
    bool has_short_bursts =
        cpu_ns < MAX_BURST_TICKS * tick_ns * sleeps && (double)cpu_ns < MAX_CROWDED_UTILIZATION * (double)(now - since);
    int remaining = has_short_bursts ? MAX_THREADS_READ : 0;
    for (struct thread *thread = threads; thread < threads + thread_slots && remaining; thread++) {
        if (!thread->tid || !thread->state || thread->is_profiler || thread->active_at < since) continue;
        add_core_waits(thread);
        remaining--;
    }
    bool has_long_waits = total.waited_ns > MIN_WAIT_NS * total.turns;
    total = (struct core_waits){0, 0};
    ended_threads = 0;
    return has_short_bursts && has_long_waits;
}
