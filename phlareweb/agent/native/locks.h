#pragma once

#include "system.h"

/* `creation_site` is None, or returns the definition of the line that is creating a lock. */
bool hook_locks(PyObject *lock_type, PyObject *rlock_type, PyObject *ignored_globals, PyObject *creation_site);
