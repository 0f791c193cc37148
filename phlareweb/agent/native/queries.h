#pragma once

#include "system.h"

/* All of these need the GIL. Those that return false have set an exception. */
bool queries_open(PyObject *statement_ids, PyObject *awaiting_variable);
uint32_t calling_site(void); /* the id of the stack that called the running Python function, or 0 */
bool count_query(int64_t start_ns, PyObject *statement, PyObject *suspended_frame, PyObject *outcome);
