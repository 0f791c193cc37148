#pragma once

#include "system.h"

/* `_native.pyi` documents the arguments. Both need the GIL. */
bool calls_open(PyObject *label_ids, PyObject *merge_labels, PyObject *encode_failure);
PyObject *begin_call(PyObject *pairs);
void publish_running_calls(void); /* in a new log; needs the lock */
