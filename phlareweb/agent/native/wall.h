#pragma once

#include "system.h"

/* Without a budget, a cycle samples all threads. With one, it samples either those in calls or the others. */
struct wall_cycle {
    enum { ALL_THREADS, THREADS_IN_CALLS, THREADS_OUTSIDE_CALLS } scope;

    int64_t now, weight_ns;
    int64_t dozed_ns; /* by how much a doze has delayed the cycle */
};

/* After `update_cpu_clocks`. Returns whether any thread has a new stack outside calls. */
bool sample_wall_time(struct wall_cycle cycle);
/* Accounts for cycles as if they had found each thread at its last stack. Needs the lock. */
void skip_wall_cycles(int64_t until, int64_t count);
