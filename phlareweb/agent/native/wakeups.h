#pragma once

#include "system.h"

/* Returns a stand-in for a loop's `call_soon` or `call_soon_threadsafe`. Needs the GIL. */
PyObject *observe_wakeups(PyObject *method, const char *name);
