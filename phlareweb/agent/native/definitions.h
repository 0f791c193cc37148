#pragma once

#include "system.h"

/* `native_ids.ObjectKind` has the same values. */
enum object_kind { OBJECT_LABELS, OBJECT_TEMPLATE, OBJECT_KINDS };

/* The following need the GIL. An id is never 0, except on failure. */
bool definitions_open(void);
uint32_t define(PyObject *bytes);
void describe(enum object_kind kind, const void *object, uint32_t id);
bool look_up_id(PyObject *ids, PyObject *value, uint32_t *id); /* `ids[value]`; false if an exception must propagate */

uint32_t description_of(enum object_kind kind, uintptr_t address);
uint32_t log_definition(uint32_t id); /* unless the log has it already; returns `id`; needs the lock */
