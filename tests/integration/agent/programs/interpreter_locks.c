/* Tells ThreadSanitizer about the interpreter's own synchronization, which is not instrumented. Link with `--wrap`. */
#include <Python.h>

#include <sanitizer/tsan_interface.h>

static char hook_lock, allocator;

void __real_PyCriticalSection_BeginMutex(PyCriticalSection *section, PyMutex *mutex);
void __real_PyCriticalSection_End(PyCriticalSection *section);
void __real__PyEval_StopTheWorld(PyInterpreterState *interpreter);
void __real__PyEval_StartTheWorld(PyInterpreterState *interpreter);
PyObject *__real_PyType_GenericAlloc(PyTypeObject *type, Py_ssize_t items);
void __real_PyObject_GC_UnTrack(void *object);
void __real_PyObject_GC_Del(void *object);

void __wrap_PyCriticalSection_BeginMutex(PyCriticalSection *section, PyMutex *mutex) {
    __real_PyCriticalSection_BeginMutex(section, mutex);
    __tsan_acquire(&hook_lock);
}

void __wrap_PyCriticalSection_End(PyCriticalSection *section) {
    __tsan_release(&hook_lock);
    __real_PyCriticalSection_End(section);
}

void __wrap__PyEval_StopTheWorld(PyInterpreterState *interpreter) {
    __real__PyEval_StopTheWorld(interpreter);
    __tsan_acquire(&hook_lock);
}

void __wrap__PyEval_StartTheWorld(PyInterpreterState *interpreter) {
    __tsan_release(&hook_lock);
    __real__PyEval_StartTheWorld(interpreter);
}

PyObject *__wrap_PyType_GenericAlloc(PyTypeObject *type, Py_ssize_t items) {
    PyObject *object = __real_PyType_GenericAlloc(type, items);
    __tsan_acquire(&allocator);
    return object;
}

/* A deallocator begins with this, after all other threads have dropped their references. */
void __wrap_PyObject_GC_UnTrack(void *object) {
    __tsan_acquire(&hook_lock);
    __real_PyObject_GC_UnTrack(object);
}

void __wrap_PyObject_GC_Del(void *object) {
    __tsan_release(&allocator);
    __real_PyObject_GC_Del(object);
}
