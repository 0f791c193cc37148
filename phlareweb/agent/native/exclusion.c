/* Provides what the GIL guarantees in other builds, for free-threaded Python.
 *
 * Where other files say that code needs the GIL, it needs an attached thread state and the *hook lock* there. That is a
 * critical section, which behaves like the GIL: it may be nested, and a thread releases it while it blocks. It protects
 * only the extension's own state, and is not held while a hook calls the function that it observes.
 *
 * The objects that another thread may change are read with `process_vm_readv`, or while all other threads are stopped.
 */
#include "exclusion.h"

#ifdef Py_GIL_DISABLED
/* Exported for the standard library's modules, but declared only in an internal header. */
void _PyEval_StopTheWorld(PyInterpreterState *interpreter);
void _PyEval_StartTheWorld(PyInterpreterState *interpreter);

static PyMutex hook_mutex;
static THREAD_LOCAL int own_sections;

void take_hook_lock(PyCriticalSection *section) {
    PyCriticalSection_BeginMutex(section, &hook_mutex);
    own_sections++;
}

void release_hook_lock(PyCriticalSection *section) {
    own_sections--;
    PyCriticalSection_End(section);
}

void stop_other_threads(void) {
    _PyEval_StopTheWorld(PyInterpreterState_Get());
}

void resume_other_threads(void) {
    _PyEval_StartTheWorld(PyInterpreterState_Get());
}

/* The mutex may have been handed to a thread that the child does not have. */
void exclusion_reset_after_fork(void) {
    if (!own_sections) hook_mutex = (PyMutex){};
}
#else
void stop_other_threads(void) {
}

void resume_other_threads(void) {
}

void exclusion_reset_after_fork(void) {
}
#endif
