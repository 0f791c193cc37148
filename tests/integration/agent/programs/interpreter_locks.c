/* Tells ThreadSanitizer about the interpreter's own synchronization, which is not instrumented. Link with `--wrap`. */
#include <Python.h>

#include <sanitizer/tsan_interface.h>

static char hook_lock, allocator;
static thread_local int sections;

#define UNINSTRUMENTED [[gnu::no_sanitize_thread]]

void __real_PyCriticalSection_BeginMutex(PyCriticalSection *section, PyMutex *mutex);
void __real_PyCriticalSection_End(PyCriticalSection *section);
void __real__PyEval_StopTheWorld(PyInterpreterState *interpreter);
void __real__PyEval_StartTheWorld(PyInterpreterState *interpreter);
PyObject *__real_PyType_GenericAlloc(PyTypeObject *type, Py_ssize_t items);
void __real_PyObject_GC_UnTrack(void *object);
void __real_PyObject_GC_Del(void *object);

/* A thread that blocks in the interpreter releases its critical section and takes it again, without any call that could
 * be wrapped. So each access to memory within a section is reported as taking the lock by itself. For other accesses,
 * the tail call leaves the accessing function at the top of the stack, where a suppression expects it. */
#define LOCKED_ACCESS(wrapper, original)                                                                               \
    void original(void *address);                                                                                      \
    UNINSTRUMENTED void wrapper(void *address) {                                                                       \
        if (!sections) [[gnu::musttail]]                                                                               \
            return original(address);                                                                                  \
        __tsan_acquire(&hook_lock);                                                                                    \
        original(address);                                                                                             \
        __tsan_release(&hook_lock);                                                                                    \
    }
LOCKED_ACCESS(__wrap___tsan_read4, __real___tsan_read4)
LOCKED_ACCESS(__wrap___tsan_read8, __real___tsan_read8)
LOCKED_ACCESS(__wrap___tsan_write4, __real___tsan_write4)
LOCKED_ACCESS(__wrap___tsan_write8, __real___tsan_write8)

UNINSTRUMENTED void __wrap_PyCriticalSection_BeginMutex(PyCriticalSection *section, PyMutex *mutex) {
    __real_PyCriticalSection_BeginMutex(section, mutex);
    sections++;
    __tsan_acquire(&hook_lock);
}

UNINSTRUMENTED void __wrap_PyCriticalSection_End(PyCriticalSection *section) {
    sections--;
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
