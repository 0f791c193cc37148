#pragma once

#include "system.h"

/* `on_abandoned` is called without the GIL when the uploader has stopped reading the log. */
bool scheduler_start(int64_t wall_period_ns, void (*on_abandoned)(void));
void flush_interval(void); /* logs the threads' times so far; needs the lock */
