#pragma once

#include "threads.h"

/* All of this needs the lock. */
extern bool samples_twice; /* ticks and polls both sample all CPU time, so each sample has half its weight */

bool cpu_start(int64_t period_ns);
void set_cpu_utilization(double cores);
bool log_cpu_sample(struct thread *thread, int64_t weight_ns); /* also true if the budget skips it */
