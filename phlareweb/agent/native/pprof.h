#pragma once

#include "system.h"

PyObject *encode_tables(PyObject *arguments); /* see `_native.pyi` */
