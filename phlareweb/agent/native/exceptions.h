#pragma once

#include "system.h"

void record_exception(PyObject *exception); /* needs the GIL; may leave an error set */
