#pragma once

#include "log.h"

enum sampler { SAMPLER_CPU, SAMPLER_WALL, SAMPLER_TASKS, SAMPLERS };

extern atomic_bool is_budgeted;    /* as of the last `refresh_budget` */
extern atomic_bool may_have_spans; /* the program has imported OpenTelemetry */
extern atomic_bool has_spans;      /* an event has had a sampled span */

/* How to thin a sequence of samples. */
struct thinning {
    int64_t period_ns; /* the weight of a retained sample; lighter ones are thinned */
    double *phase;     /* see `is_selected` */
};

/* Returns true with the given probability. `phase`, initially 0, spreads those results evenly over a sequence. */
bool is_selected(double *phase, double probability);
/* Returns the weight with which a sample is taken, or 0 if it is skipped. The expected result is `weight_ns`. */
int64_t thinned_weight(struct thinning thinning, int64_t weight_ns);

/* The following need the lock. */
void refresh_budget(void);
/* For the CPU time of a call or, if `call` is 0, of a thread outside calls. */
struct thinning cpu_thinning(uint64_t call, double *thread_phase);
/* Returns the weight of the running calls in a cycle of SAMPLER_WALL or SAMPLER_TASKS, or 0 if it skips them. */
int64_t wall_weight_of_calls(enum sampler sampler, int64_t elapsed_ns);
