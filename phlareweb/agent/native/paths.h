#pragma once

#include "stacks.h"
#include "threads.h"

/* The following need the GIL. */
bool paths_open(void);
void begin_run(void); /* in the main thread */
/* The running code schedules a task or callback in a context. `is_join` says that the cause is the end of a task. */
void wake_context(PyObject *context, bool is_join);
/* Likewise, for a callback that is not known to be a task's step. Returns the trail's lease, or 0 if it has none. */
uint64_t wake_callback(PyObject *context, bool is_join);
void expire_lease(uintptr_t context, uint64_t lease); /* the callback has run, or never will */
/* Like `wake_context`, for a scheduler that reports the end of a task after it has left that task's context. */
void wake_context_after(PyObject *context, PyObject *finished);
bool has_waking_trail(void);              /* whether that can have an effect */
void wake_new_context(PyObject *context); /* a copy of the current one, in which the call may have been left */
void wake_loop_thread(void);              /* the running callback stops its loop */
/* Returns a number that grows when the strand is woken or sampled; 0 unless it is on a path of the running code. */
uint64_t activity_rank(PyObject *context);
void join_context(PyObject *context); /* the running code has waited for the end of that task */
/* These surround a blocking acquisition. The first returns whether the second must be called. */
bool begin_lock_wait(struct thread *thread, PyObject *lock, int64_t since);
void end_lock_wait(struct thread *thread);
void wake_lock_waiters(PyObject *lock);
int64_t join_worker(pid_t tid, int64_t since); /* see `_native.pyi` */

/* The following need the GIL and the lock. */
void begin_path(uint64_t call);
void end_path(uint64_t call);
/* Returns the call of the running code, RUN_ID if it belongs to the run, or else 0. */
uint64_t running_owner(void);
void note_path_in_link(struct stack_link *link);
void begin_job_path(const struct stack_link *link);
void end_job_path(const struct stack_link *link);

/* A task or callback on a path that an event loop is running. */
struct running_callback {
    uint64_t call;        /* or RUN_ID; 0 if there is no such callback */
    uint64_t woken_after; /* the number of the last sample, on any path, before it was scheduled */
    pid_t blocked_thread; /* the loop's thread if its latest sample shows what delays the other tasks, or 0 */
};

/* The following need the lock and `begin_peeking`. A sample must be the latest event of the log. */
void trace_thread_sample(struct thread *thread, const struct event *sample);
/* `running` is other code of the task's call. The sample's stack must be the one read last. */
void trace_task_sample(uintptr_t context, const struct event *sample, struct stack_link link,
                       struct running_callback running);
void trace_greenlet_sample(uintptr_t strand, const struct event *sample);
/* The thread's samples cover this instant. */
struct running_callback skip_running_task(const struct thread *thread, int64_t cycle);
void log_run_end(void);
