#pragma once

#include "system.h"

#include <signal.h>

struct cpu_timer {
    timer_t id;
    bool exists;
};

extern int64_t tick_ns;

void unblock_timer_signal(void);
/* The following need the log's lock. */
bool timers_start(void (*handler)(int, siginfo_t *, void *));
bool move_timer_signal(int wanted_by_program); /* returns whether all timers must be started again */
void start_timer(struct cpu_timer *timer, pid_t tid, int value);
void stop_timer(struct cpu_timer *timer);
