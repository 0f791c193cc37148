/* The module `phlareweb.agent._native`. `_native.pyi` documents its functions. */
#include "native.h"

#include <pthread.h>

#define FUNCTION(name) static PyObject *py_##name(PyObject *module Py_GCC_ATTRIBUTE((unused)), \
                                                  PyObject *arguments Py_GCC_ATTRIBUTE((unused)))

/* Runs for every fork, also where a C program forks without telling Python. The child records after `start`. */
static void reset_after_fork(void) {
    is_recording = false;
    log_reset_after_fork();
    threads_reset_after_fork();
    memory_reset();
    stalls_stop();
    termination_reset();
}

static PyObject *none_or_os_error(bool succeeded) {
    return succeeded ? Py_NewRef(Py_None) : PyErr_SetFromErrno(PyExc_OSError);
}

/* Returns the log and starts a new one. Releases the lock, which the caller has taken. */
static PyObject *take_log(void) {
    size_t size;
    const char *log = log_swap(&size);
    log_unlock();
    return PyBytes_FromStringAndSize(log, (Py_ssize_t)size);
}

FUNCTION(open) {
    static bool has_fork_handler;
    struct layout l;
    PyObject *labels, *span;
    if (!PyArg_ParseTuple(arguments, "(iiiiiiiiiiiiii)OO", &l.thread_frame, &l.cframe_frame, &l.thread_status,
                          &l.thread_context, &l.thread_native_id, &l.frame_code, &l.frame_previous,
                          &l.frame_instruction, &l.frame_owner, &l.code_first_line, &l.code_first_traceable,
                          &l.code_instructions, &l.ascii_data, &l.unicode_data, &labels, &span))
        return NULL;
    fingerprint_open(&l);
    stalls_open(&l);
    if (!has_fork_handler) has_fork_handler = (errno = pthread_atfork(NULL, NULL, reset_after_fork)) == 0;
    return none_or_os_error(has_fork_handler && log_open() && threads_open() && meters_open(labels) &&
                            stacks_open(&l, labels, span));
}

FUNCTION(probe) {
    PyThreadState *state = PyThreadState_Get();
    log_lock();
    stacks_reset();
    struct event *event = log_stack(EVENT_WALL, current_tid(), state, MAX_FRAMES);
    if (event) event->detail = holds_gil(state) && native_id_of(state) != 0;
    return take_log();
}

static void stop_recording(void) {
    log_lock();
    is_recording = false;
    threads_stop();
    log_unlock();
    wall_stop();
    stalls_stop();
    request_flush();
}

FUNCTION(start) {
    long long cpu_period_ns, wall_period_ns;
    if (!PyArg_ParseTuple(arguments, "LL", &cpu_period_ns, &wall_period_ns)) return NULL;
    seed_random();
    reset_event_budgets();
    log_lock();
    stacks_reset();
    threads_start();
    is_recording = cpu_start(cpu_period_ns);
    log_unlock();
    if (!is_recording) return none_or_os_error(false);
    register_this_thread(false);
    if (!this_thread || !this_thread->has_timer || !wall_start(wall_period_ns)) {
        none_or_os_error(false);
        stop_recording();
        return NULL;
    }
    if (current_tid() != getpid()) unblock_timer_signal(); /* started by a request in one of a server's threads */
    register_python_threads();
    hook_sigterm();
    return Py_NewRef(Py_None);
}

FUNCTION(stop) {
    stop_recording();
    return Py_NewRef(Py_None);
}

FUNCTION(drain) {
    register_python_threads();
    reset_event_budgets();
    log_lock();
    if (is_recording) log_cpu_times();
    stacks_expire();
    return take_log();
}

FUNCTION(register_thread) {
    if (is_recording && !this_thread) {
        register_this_thread(false);
        unblock_timer_signal();
    }
    return Py_NewRef(is_recording ? Py_True : Py_False);
}

FUNCTION(enter_call) { return switch_labels(arguments, true); }

FUNCTION(leave_call) { return switch_labels(arguments, false); }

FUNCTION(run_metered) {
    PyObject *labels, *function;
    if (!PyArg_ParseTuple(arguments, "OO", &labels, &function)) return NULL;
    switch_meter((uintptr_t)labels);
    PyObject *result = PyObject_CallNoArgs(function);
    switch_meter(0);
    return result;
}

FUNCTION(stack_fingerprint) {
    return is_recording ? PyLong_FromUnsignedLongLong(stack_fingerprint()) : Py_NewRef(Py_None);
}

FUNCTION(watch_loop) {
    long long period_ns;
    int is_in_callback;
    if (!PyArg_ParseTuple(arguments, "Lp", &period_ns, &is_in_callback)) return NULL;
    return PyBool_FromLong(watch_loop(period_ns, is_in_callback));
}

FUNCTION(unwatch_loop) {
    long tid = PyLong_AsLong(arguments);
    if (PyErr_Occurred()) return NULL;
    unwatch_loop((pid_t)tid);
    return Py_NewRef(Py_None);
}

FUNCTION(wait) {
    double seconds = PyFloat_AsDouble(arguments);
    if (PyErr_Occurred()) return NULL;
    if (!is_in_profiler) register_this_thread(true);
    PyThreadState *state = PyEval_SaveThread();
    bool is_terminating = wait_for_flush((int64_t)(seconds * SECOND));
    PyEval_RestoreThread(state);
    return PyBool_FromLong(is_terminating);
}

FUNCTION(terminate) {
    terminate_now();
    return Py_NewRef(Py_None);
}

FUNCTION(set_exiting) {
    set_exiting();
    return Py_NewRef(Py_None);
}

FUNCTION(yield_signal) {
    long number = PyLong_AsLong(arguments);
    if (PyErr_Occurred()) return NULL;
    log_lock();
    if (is_recording) keep_timer_signal((int)number);
    log_unlock();
    return Py_NewRef(Py_None);
}

FUNCTION(hook_sigterm) {
    hook_sigterm();
    return Py_NewRef(Py_None);
}

FUNCTION(hook_locks) {
    PyObject *lock, *rlock, *ignored;
    if (!PyArg_ParseTuple(arguments, "O!O!O!", &PyType_Type, &lock, &PyType_Type, &rlock, &PyTuple_Type, &ignored))
        return NULL;
    return PyBool_FromLong(hook_locks(lock, rlock, ignored));
}

FUNCTION(hook_allocators) { return PyBool_FromLong(hook_python_allocators()); }

FUNCTION(hook_numpy) {
    bool is_hooked = hook_numpy_allocator(arguments);
    PyErr_Clear();
    return PyBool_FromLong(is_hooked);
}

FUNCTION(on_collection) {
    PyObject *phase, *details;
    if (!PyArg_ParseTuple(arguments, "UO", &phase, &details)) return NULL;
    collecting_state = PyUnicode_CompareWithASCIIString(phase, "start") == 0 ? PyThreadState_Get() : NULL;
    return Py_NewRef(Py_None);
}

FUNCTION(on_raise) {
    PyObject *exception = PyTuple_GetItem(arguments, 2);
    if (exception && PyExceptionInstance_Check(exception)) record_exception(exception);
    PyErr_Clear(); /* an error here would replace the program's exception */
    return Py_NewRef(Py_None);
}

#define METHOD(name, flags) {#name, py_##name, flags, NULL}
static PyMethodDef methods[] = {
    METHOD(open, METH_VARARGS),
    METHOD(probe, METH_NOARGS),
    METHOD(start, METH_VARARGS),
    METHOD(stop, METH_NOARGS),
    METHOD(drain, METH_NOARGS),
    METHOD(register_thread, METH_NOARGS),
    METHOD(enter_call, METH_O),
    METHOD(leave_call, METH_O),
    METHOD(run_metered, METH_VARARGS),
    METHOD(stack_fingerprint, METH_NOARGS),
    METHOD(watch_loop, METH_VARARGS),
    METHOD(unwatch_loop, METH_O),
    METHOD(wait, METH_O),
    METHOD(terminate, METH_NOARGS),
    METHOD(set_exiting, METH_NOARGS),
    METHOD(yield_signal, METH_O),
    METHOD(hook_sigterm, METH_NOARGS),
    METHOD(hook_locks, METH_VARARGS),
    METHOD(hook_allocators, METH_NOARGS),
    METHOD(hook_numpy, METH_O),
    METHOD(on_collection, METH_VARARGS),
    METHOD(on_raise, METH_VARARGS),
    {NULL, NULL, 0, NULL},
};

static struct PyModuleDef definition = {PyModuleDef_HEAD_INIT, .m_name = "phlareweb.agent._native", .m_size = -1,
                                        .m_methods = methods};

__attribute__((visibility("default"))) PyObject *PyInit__native(void) { return PyModule_Create(&definition); }
