#pragma once

#include "system.h"

bool hook_python_allocators(void);
bool hook_numpy_allocator(PyObject *api_capsule);
/* The following need the lock. */
void memory_reset(void);
void renew_allocation_budget(void);
