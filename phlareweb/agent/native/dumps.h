#pragma once

#include "system.h"

/* Decides when the next of a series of dumps that nothing has requested is affordable. */
struct dump_pace {
    int64_t first_at, due;
    int64_t cpu_ns; /* of the previous dump */
};

void pace_dumps(struct dump_pace *pace, int64_t now, int64_t cpu_ns); /* after a dump that took `cpu_ns` */

/* These take the lock. `request` is the reader's number, or 0. */
uint64_t requested_dump(void);
bool wants_routine_dumps(void);
bool has_long_lock_wait(int64_t now); /* of a call, for a lock whose holder is known */
void dump_threads(uint64_t request, bool tasks_follow);
