/* Events that are all seen, but too frequent to record. A sample of them is recorded, and its values are scaled up. */
#include "counted.h"

#include "budget.h"
#include "stacks.h"

/* Longer events are always recorded. */
constexpr int64_t LONG_NS = 10 * MILLISECOND;
/* In a budgeted process, frequent events get about `free` samples in this many intervals. */
constexpr double DECAY_INTERVALS = 20.0;

static atomic_uint interval;

void renew_budgets(void) {
    interval++;
}

double sample_weight(struct budget *budget, int64_t duration_ns) {
    unsigned elapsed = interval - budget->interval;
    if (elapsed) {
        budget->interval += elapsed;
        budget->seen *= is_budgeted ? Py_MAX(1 - elapsed / DECAY_INTERVALS, 0.0) : 0;
    }
    double probability = budget->free / ++budget->seen + (double)duration_ns / LONG_NS;
    return is_selected(&budget->phase, probability) ? 1 / Py_MIN(probability, 1.0) : 0;
}

struct event *log_weighted(enum event_kind kind, int64_t duration_ns, double weight) {
    struct event *event = log_stack(kind, current_tid(), PyThreadState_Get(), READ_DIRECTLY);
    if (!event) return nullptr;
    event->value = (int64_t)((double)duration_ns * weight);
    event->count = round_randomly(weight);
    return event;
}
