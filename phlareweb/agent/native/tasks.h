#pragma once

#include "system.h"

extern struct hidden_thread task_thread;

/* Both need the GIL. `_native.pyi` documents the arguments. */
bool watch_tasks(int64_t period_ns, PyObject *task_type, PyObject *task_set, PyObject *greenlet_set);
bool hook_task_names(PyObject *task_type, PyObject *on_rename);
