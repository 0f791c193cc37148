#pragma once

#include "system.h"

#include <signal.h>

struct cpu_timer {
    timer_t id;
    bool exists;
    bool is_relayed; /* it signals the relay thread, and not the thread whose clock it counts */
};

/* `value` is that of `start_timer`. Unless the tick is relayed, this runs in a signal handler of the timed thread. */
typedef void (*tick_handler)(unsigned value, bool is_relayed);

extern int64_t tick_ns;
extern struct hidden_thread relay_thread;

bool blocks_timer_signal(void); /* whether the calling thread does */
void unblock_timer_signal(void);
void discard_timer_signal(void); /* one that the calling thread has blocked, after its timer was stopped */
/* For the tick handler, before it takes the lock. The end of the signal handler undoes it. */
void defer_foreign_handlers(void);
void note_python_handler(int number); /* the signal's handler is probably the interpreter's */
void check_handlers(void);            /* notices the handlers that C code has replaced */
/* These two must be called without the log's lock, and by one thread at a time. */
bool start_relay(void);
void stop_relay(void);

/* The following need the log's lock. */
/* `may_signal_threads` is the result of `timer_signals.has_deferred_timers`. */
bool timers_start(tick_handler handler, bool may_signal_threads);
bool move_timer_signal(int wanted_by_program); /* returns whether all timers must be started again */
void start_timer(struct cpu_timer *timer, pid_t tid, int value, bool blocks_signal);
void stop_timer(struct cpu_timer *timer);
