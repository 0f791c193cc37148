#pragma once

#include "system.h"

bool hook_python_allocators(void);
bool hook_numpy_allocator(PyObject *api_capsule);
bool hook_c_allocator(void); /* after `hook_python_allocators`; sets `errno` on failure */
/* The following need the lock. */
void memory_reset(void);
void renew_allocation_budget(void);

/* Starts a thread, and allocates the block for its first `PyMem_RawCalloc` after `accept_handover`, so that it needs no
 * arena of its own. Holds the GIL until the thread has taken the block or is ready, which keeps Python's allocators
 * from changing. */
bool start_with_handover(struct hidden_thread *thread, void *(*function)(void *), atomic_bool *is_ready);
void accept_handover(void);
