/* Applies the sampling periods that the uploader writes to the log's header, see `decoding/budget.py`.
 *
 * The samplers choose their instants as they do without a budget. An instant is then retained with some probability p,
 * and gets 1/p times its weight (a Horvitz-Thompson estimator). p depends only on the calls that run at that instant,
 * never on earlier samples, so no rate biases a profile. Nor does a period that changes while it is read.
 */
#include "budget.h"

/* A process with more running calls is sampled at the full rate, because searching them would cost more. */
constexpr int MAX_SEARCHED_CALLS = 2048;
constexpr int PHASE_BITS = 9;

atomic_bool is_budgeted, may_have_spans, has_spans;

static const struct thinning no_thinning = {0, nullptr};
/* By handler, so that each gets close to its expected number of samples. A collision only adds variance. */
static double phases[1 << PHASE_BITS][SAMPLERS];

bool is_selected(double *phase, double probability) {
    if (probability >= 1) return true;
    if (*phase == 0) *phase = random_fraction();
    if ((*phase -= probability) > 0) return false;
    *phase += 0.5 + random_fraction(); /* random, so that the samples do not fall into step with the program */
    return true;
}

int64_t thinned_weight(struct thinning thinning, int64_t weight_ns) {
    if (weight_ns >= thinning.period_ns) return weight_ns;
    return is_selected(thinning.phase, (double)weight_ns / (double)thinning.period_ns) ? thinning.period_ns : 0;
}

void refresh_budget(void) {
    is_budgeted = log_header && log_header->plan.is_active;
}

static struct thinning thinning_of(const struct call_slot *call, enum sampler sampler, int64_t now) {
    const struct handler_plan *handlers = log_header->plan.handlers;
    for (int index = 0; index < MAX_PLANNED_HANDLERS && handlers[index].labels; index++) {
        const struct handler_plan *handler = &handlers[index];
        if (handler->labels != call->labels) continue;
        if (now - call->start_ns > handler->slow_after_ns) break;
        return (struct thinning){sampler == SAMPLER_CPU ? handler->cpu_period_ns : handler->wall_period_ns,
                                 &phases[hash_bits(call->labels, PHASE_BITS)][sampler]};
    }
    return no_thinning;
}

struct thinning cpu_thinning(uint64_t call, double *thread_phase) {
    if (!is_budgeted || !log_header) return no_thinning;
    if (!call) return (struct thinning){log_header->plan.other_cpu_period_ns, thread_phase};
    const struct call_slot *end = log_header->calls + Py_MIN(log_header->call_slots, (uint64_t)MAX_SEARCHED_CALLS);
    for (const struct call_slot *slot = log_header->calls; slot < end; slot++)
        if (slot->id == call) return thinning_of(slot, SAMPLER_CPU, read_clock(CLOCK_MONOTONIC));
    return no_thinning;
}

/* A cycle covers all calls, so the call with the shortest period decides. Whether a suspended task is in a span cannot
 * be seen without sampling it. */
int64_t wall_weight_of_calls(enum sampler sampler, int64_t elapsed_ns) {
    if (!log_header || log_header->call_slots > MAX_SEARCHED_CALLS) return elapsed_ns;
    struct thinning shortest = {INT64_MAX, nullptr};
    int64_t now = read_clock(CLOCK_MONOTONIC);
    for (const struct call_slot *slot = log_header->calls; slot < log_header->calls + log_header->call_slots; slot++) {
        if (!slot->id) continue;
        struct thinning thinning = has_spans ? no_thinning : thinning_of(slot, sampler, now);
        if (thinning.period_ns <= elapsed_ns) return elapsed_ns;
        if (thinning.period_ns < shortest.period_ns) shortest = thinning;
    }
    return shortest.phase ? thinned_weight(shortest, elapsed_ns) : 0;
}
