#pragma once

#include "system.h"

#define BUDGETED_POLL_NS (20 * MILLISECOND) /* the mean time between two polls, under a budget */

/* Only the sampling thread calls these. */
void start_polling(int64_t now);
void sample_twice_until(int64_t end);
/* Returns the mean time until the next poll, or NEVER. Needs the lock. */
int64_t poll_missed_threads(int64_t now, bool may_be_crowded);
