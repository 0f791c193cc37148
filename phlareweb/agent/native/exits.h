#pragma once

#include "system.h"

void hook_fatal_signals(void);
void ensure_signal_stack(void);
bool hook_exit(void);
void send_exit_status_to(int connection, int timeout_ms);
void hook_kills(PyObject *kill, PyObject *killpg, PyObject *callback); /* see `_native.pyi` */
void hook_sys_exit(PyObject *sys_exit, PyObject *callback);
