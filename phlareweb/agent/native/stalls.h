#pragma once

#include "system.h"

int64_t poll_loops(int64_t now, bool is_long_idle); /* if that is due; returns when it is due next */
bool has_loops(void);

/* Receives a task, and the number of tasks that it stands for. */
typedef void (*task_visitor)(PyObject *task, uint64_t drawn);

enum loop_phase { NO_LOOP, BETWEEN_CALLBACKS, IN_CALLBACK };

/* Of a thread whose current context is `context`. Needs `begin_peeking`. */
enum loop_phase loop_phase_of(PyThreadState *state, uintptr_t context);
int64_t callback_time(
    PyThreadState *state); /* for which its loop has been seen in the running callback; sampling thread only */
void stalls_reset(void);
/* The following need the GIL. The caller keeps the objects alive until it replaces or unwatches the loop. `is_running`
 * is NULL, or a compiled function of a loop that may stop without `unwatch_loop`. `tasks` is NULL, or the set of a
 * loop whose tasks are not asyncio's. `wake_sampler` is called whenever polling must resume. */
void watch_loop(PyObject *object, PyObject *is_running, PyObject *tasks, int64_t poll_period_ns,
                bool is_caller_in_callback, void (*wake_sampler)(void));
void unwatch_loop(pid_t tid);
void check_loops(void);
void for_each_task_of_loops(task_visitor function);
bool runs_loop(PyThreadState *state);
bool is_running_loop(PyObject *object);
