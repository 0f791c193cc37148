/* Tests whether the kernel's ticks keep hitting the same points of a thread's bursts of work.
 *
 * The first ticks of the bursts then fall on one or two residues modulo some period. That still holds if the ticks miss
 * some bursts, and if the thread does other work now and then.
 */
#include "tick_pattern.h"

/* Ticks misplace at most one tick's time per function and burst, which matters little in longer bursts. */
constexpr int MAX_BURST_TICKS = 10;
/* With a shorter period, there are so few residues that random bursts would often agree. */
constexpr int MIN_PERIOD_TICKS = 4;
/* Of all pairs of bursts. Two residues give 48 %, and so does one residue with seven stray bursts. */
constexpr double MIN_CONGRUENT_SHARE = 0.45;
constexpr int PAIRS = BURSTS_PER_TEST * (BURSTS_PER_TEST - 1) / 2;

static bool has_period(const uint32_t *starts, uint32_t period) {
    if (period < MIN_PERIOD_TICKS) return false;
    uint32_t residues[BURSTS_PER_TEST];
    int congruent_pairs = 0;
    for (int burst = 0; burst < BURSTS_PER_TEST; burst++) {
        residues[burst] = starts[burst] % period;
        for (int earlier = 0; earlier < burst; earlier++)
            congruent_pairs += residues[earlier] == residues[burst];
    }
    return congruent_pairs >= MIN_CONGRUENT_SHARE * PAIRS;
}

/* The pattern of ticks repeats after one burst, or after two. */
static bool is_periodic(const uint32_t *starts) {
    for (int burst = 2; burst < BURSTS_PER_TEST; burst++)
        for (int lag = 1; lag <= 2; lag++)
            if (has_period(starts, starts[burst] - starts[burst - lag])) return true;
    return false;
}

static int64_t ticks_between(int64_t start, int64_t end) {
    return (end - start + tick_ns / 2) / tick_ns;
}

bool record_tick(struct tick_pattern *pattern, int64_t now, int ticks) {
    bool starts_burst = ticks_between(pattern->ticked_at, now) > ticks;
    pattern->ticked_at = now;
    pattern->ticks += ticks;
    if (starts_burst) {
        if (!pattern->bursts) pattern->started_at = now;
        pattern->starts[pattern->bursts++] = (uint32_t)ticks_between(pattern->started_at, now);
    }
    bool has_long_bursts = pattern->ticks > MAX_BURST_TICKS * BURSTS_PER_TEST;
    if (pattern->bursts < BURSTS_PER_TEST && !has_long_bursts) return false;
    pattern->ticks = pattern->bursts = 0;
    return !has_long_bursts && is_periodic(pattern->starts);
}
