#pragma once

#include "interpreter.h"

/* All of these need the GIL, and return borrowed references. */
bool awaits_open(void);
void visit_referents(PyObject *object, visitproc visit, void *argument);
bool has_type_name(PyObject *object, const char *name);
/* Releases the result of a getter, whose object keeps it alive. Returns NULL for None and for errors. */
PyObject *borrowed(PyObject *value);
/* Both return NULL for None. The first is for attributes that are implemented in C. The second is for those of any
 * class, and returns NULL if reading one could run Python code. */
PyObject *attribute(PyObject *object, PyObject *name);
PyObject *stored_attribute(PyObject *object, PyObject *name);

/* Returns the generator or coroutine that a task runs, given what the task wraps. NULL if that is compiled code. */
PyObject *generator_in(PyObject *awaitable);
bool is_executing(PyObject *generator);
/* Stores the frames of a suspended generator, which may be NULL, the outermost first. Returns their number. If the last
 * one steps a greenlet, `greenlet_frame` is set to the innermost frame of that. */
int find_awaiting_frames(PyObject *generator, const char **frames, int max_frames, uintptr_t *greenlet_frame);
/* Stores the managers of the `async with` blocks that one of those frames is in or entering, the outermost first.
 * Returns their number. */
int find_async_blocks(const char *frame, PyObject **managers, int max_count);
