#pragma once

#include "interpreter.h"

/* Both need the GIL. */
void share_variables(PyObject *context); /* the running code schedules a task or callback in it */
void stop_sharing(PyObject *context);    /* it is being freed */
