#pragma once

#include "threads.h"

/* A process that gets this share of a core is not being crowded out: its threads only wait for each other. */
constexpr double MAX_CROWDED_UTILIZATION = 0.7;

int64_t count_sleeps(void); /* how often the other threads of the process have blocked */
/* The following need the lock. */
void record_final_core_waits(struct thread *thread); /* of a thread that is exiting */
/* `cpu_ns` and `sleeps` are those of the process since the previous call, which was at the time `since`. */
bool is_in_step_with_ticks(int64_t since, int64_t now, int64_t cpu_ns, int64_t sleeps);
