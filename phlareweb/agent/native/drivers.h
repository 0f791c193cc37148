#pragma once

#include "system.h"

bool observe_queries(PyObject *type, const char *name, PyObject *observer, PyObject *variable);
