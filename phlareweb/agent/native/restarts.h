#pragma once

#include "system.h"

#include <signal.h>

/* For the handler of a signal with SA_RESTART, while all signals are blocked. `waits_for_lock` says that the thread is
 * in the `acquire` of one of Python's locks. */
void keep_interruption(ucontext_t *context, bool waits_for_lock);
