#pragma once

#include "stacks.h"
#include "threads.h"

/* Both need the GIL. `_native.pyi` documents the arguments. */
bool watch_tasks(int64_t period_ns, PyObject *compiled_type, PyObject *python_type, PyObject *task_set,
                 PyObject *greenlet_set);
bool hook_task_names(PyObject *task_type, PyObject *on_rename);
/* These need the GIL, and implement the functions of `_native.pyi` with the same names. */
void end_loop(bool has_returned);
void note_main_greenlet(PyObject *context);
PyObject *capture_link(enum link_kind kind);
PyObject *run_linked(PyObject *arguments, PyObject *keywords);
/* Both change the calling thread's `task_wait`, and return the previous one. */
struct task_wait begin_task_wait(void);
struct task_wait swap_task_wait(struct task_wait wait);
/* Has the task thread dump all suspended tasks once it gets the GIL. It must be running, see `can_dump_tasks`. */
void request_task_dump(uint64_t request);
bool can_dump_tasks(void);
