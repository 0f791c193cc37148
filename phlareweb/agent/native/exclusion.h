#pragma once

#include "system.h"

/* `HOLD_HOOK_LOCK;` takes the hook lock until the end of the block. It must not be used under the log's lock. */
#ifdef Py_GIL_DISABLED
#define HOLD_HOOK_LOCK                                                                                                 \
    [[gnu::cleanup(release_hook_lock)]] PyCriticalSection hook_section;                                                \
    take_hook_lock(&hook_section)

void take_hook_lock(PyCriticalSection *section);
void release_hook_lock(PyCriticalSection *section);
#else
#define HOLD_HOOK_LOCK
#endif

/* Between these two, no other thread runs Python code or a hook. They need the GIL, and not the log's lock. */
void stop_other_threads(void);
void resume_other_threads(void);
void exclusion_reset_after_fork(void);
