#pragma once

#include "system.h"

bool hook_locks(PyObject *lock_type, PyObject *rlock_type, PyObject *ignored_globals);
