#pragma once

#include "system.h"

/* After `update_cpu_clocks`. Returns whether any thread has a new stack outside calls. */
bool sample_wall_time(int64_t previous_cycle, int64_t now);
/* Accounts for cycles as if they had found each thread at its last stack. Needs the lock. */
void skip_wall_cycles(int64_t until, int64_t count);
