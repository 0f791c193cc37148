#pragma once

#include "log.h"

/* The first `free` events of each interval are all recorded. The n-th is recorded with probability `free` / n.
 * In a budgeted process n decays slowly instead of restarting, so only rare events are all recorded. */
struct budget {
    double free, seen, phase;
    unsigned interval;
};

void renew_budgets(void);
/* Returns how many events this one represents, or 0 if it is not recorded. Needs the GIL. */
double sample_weight(struct budget *budget, int64_t duration_ns);
/* Logs the caller's stack. Needs the GIL and the lock. */
struct event *log_weighted(enum event_kind kind, int64_t duration_ns, double weight);
