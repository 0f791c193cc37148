#pragma once

#include "system.h"

/* Only the sampling thread calls these. */
void check_phase_locks(int64_t now);      /* needs the lock, and up-to-date CPU clocks */
int64_t poll_locked_threads(int64_t now); /* if that is due; returns the time of the next poll */
