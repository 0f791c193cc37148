#pragma once

#include "timers.h"

constexpr int BURSTS_PER_TEST = 24;

/* The ticks that have hit a thread's latest bursts of work. Only its signal handler accesses them. */
struct tick_pattern {
    int64_t started_at, ticked_at; /* the times of the first and the latest tick */
    int ticks, bursts;
    uint32_t starts[BURSTS_PER_TEST]; /* the first tick of each burst, counted from `started_at` */
};

/* Adds a timer signal that represents `ticks` ticks. Returns true if it completes a series of periodic short bursts. */
bool record_tick(struct tick_pattern *pattern, int64_t now, int ticks);
