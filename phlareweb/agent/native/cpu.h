#pragma once

#include "threads.h"

bool is_sampled_by_polls(const struct thread *thread, int64_t now); /* instead of by ticks */

/* The following need the lock. */
extern atomic_bool samples_twice; /* ticks and polls both sample all CPU time, so each sample has half its weight */

bool cpu_start(int64_t period_ns, bool may_signal_threads); /* see `timers_start` */
bool is_at_work(struct thread *thread);
void set_cpu_utilization(double cores);
bool log_cpu_sample(struct thread *thread, int64_t weight_ns); /* also true if the budget skips it */
