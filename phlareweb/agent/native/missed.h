#pragma once

#include "cpu.h"

constexpr int64_t BUDGETED_POLL_NS = 20 * MILLISECOND; /* the mean time between two polls, under a budget */

/* Only the sampling thread calls these. */
void start_polling(int64_t now);
void sample_twice_until(int64_t end);
void note_biased_samples(void); /* the uploader then prints a notice */
/* Samples the thread if it is at work. `used_ns` is its CPU time since the last poll. Needs the lock. */
void sample_recent_work(struct thread *thread, int64_t used_ns, int64_t weight_ns);
/* Returns the mean time until the next poll, or NEVER. Needs the lock. */
int64_t poll_missed_threads(int64_t now, bool may_be_crowded);
