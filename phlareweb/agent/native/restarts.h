#pragma once

#include "system.h"

#include <signal.h>

/* For the handler of a signal with SA_RESTART, while all signals are blocked. */
void keep_interruption(ucontext_t *context);
