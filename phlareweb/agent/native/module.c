/* The module `phlareweb.agent._native`. `_native.pyi` documents its functions. */
#include "application.h"
#include "budget.h"
#include "calls.h"
#include "cpu.h"
#include "crowding.h"
#include "definitions.h"
#include "drivers.h"
#include "exceptions.h"
#include "exits.h"
#include "free_lists.h"
#include "locks.h"
#include "memory.h"
#include "paths.h"
#include "pprof.h"
#include "queries.h"
#include "scheduler.h"
#include "stacks.h"
#include "stalls.h"
#include "tasks.h"
#include "wakeups.h"

#define FUNCTION(name)                                                                                                 \
    static PyObject *locked_##name(PyObject *arguments);                                                               \
    static PyObject *py_##name([[maybe_unused]] PyObject *module, PyObject *arguments) {                               \
        HOLD_HOOK_LOCK;                                                                                                \
        return locked_##name(arguments);                                                                               \
    }                                                                                                                  \
    static PyObject *locked_##name([[maybe_unused]] PyObject *arguments)

static PyObject *ensure_started, *reattach;
static atomic_bool is_abandoned;

/* Runs for every fork, also where a C program forks without telling Python. The child records after `start`. */
static void reset_after_fork(void) {
    system_reset();
    exclusion_reset_after_fork();
    log_reset_after_fork();
    threads_reset_after_fork();
    memory_reset();
    stalls_reset();
    is_abandoned = sampling_thread.exists = task_thread.exists = relay_thread.exists = false;
}

static bool call_back(PyObject *function) {
    Py_XDECREF(PyObject_CallNoArgs(function));
    return ignore_error();
}

static int reattach_if_abandoned([[maybe_unused]] void *argument) {
    if (!is_abandoned || !is_in_profiled_interpreter()) return 0;
    is_abandoned = false;
    return !is_recording || call_back(reattach) ? 0 : -1;
}

/* Starting another uploader takes Python code, so it is left to the main thread or the next call. */
static void on_abandoned(void) {
    if (!atomic_exchange(&is_abandoned, true) && Py_IsInitialized()) Py_AddPendingCall(reattach_if_abandoned, nullptr);
}

static PyObject *none_or_os_error(bool succeeded) {
    return succeeded ? Py_NewRef(Py_None) : PyErr_SetFromErrno(PyExc_OSError);
}

FUNCTION(open) {
    static bool has_fork_handler;
    struct layout l = {0};
    PyObject *labels, *span, *call, *link;
    if (!PyArg_ParseTuple(arguments, "(iiiiiiiiiiiiiiiii)OOOO", &l.thread_frame, &l.cframe_frame, &l.thread_status,
                          &l.thread_context, &l.thread_native_id, &l.thread_executor, &l.frame_code, &l.frame_previous,
                          &l.frame_instruction, &l.frame_owner, &l.frame_bytecode_index, &l.code_first_line,
                          &l.code_first_traceable, &l.code_instructions, &l.code_bytecodes, &l.ascii_data,
                          &l.unicode_data, &labels, &span, &call, &link))
        return nullptr;
    if (is_recording || (profiled_interpreter && !is_in_profiled_interpreter()))
        return PyErr_Format(PyExc_OSError, "another interpreter of this process uses it");
    system_reset();
    if (!has_fork_handler) has_fork_handler = (errno = pthread_atfork(nullptr, nullptr, reset_after_fork)) == 0;
    return none_or_os_error(has_fork_handler && definitions_open() && stacks_open() &&
                            threads_open(record_final_core_waits) && interpreter_open(&l, labels, span, call, link) &&
                            paths_open());
}

FUNCTION(measure_layout) {
    PyObject *generator, *first_argument, *frame;
    if (!PyArg_ParseTuple(arguments, "OOO", &generator, &first_argument, &frame)) return nullptr;
    return PyBool_FromLong(measure_layout(generator, first_argument, frame));
}

FUNCTION(probe) {
    PyThreadState *state = PyThreadState_Get();
    log_lock();
    struct event *event = log_stack(EVENT_WALL, current_tid(), state, READ_SAFELY);
    if (event) event->detail = holds_gil(state) && native_id_of(state) != 0;
    log_unlock();
    return Py_NewRef(Py_None);
}

FUNCTION(define) {
    PyObject *bytes;
    return PyArg_ParseTuple(arguments, "S", &bytes) ? PyLong_FromUnsignedLong(define(bytes)) : nullptr;
}

FUNCTION(describe) {
    unsigned kind, id;
    PyObject *object;
    if (!PyArg_ParseTuple(arguments, "IOI", &kind, &object, &id)) return nullptr;
    if (kind < OBJECT_KINDS) describe(kind, object, id);
    return Py_NewRef(Py_None);
}

FUNCTION(describe_application) {
    const char *standard_library, *packages;
    if (!PyArg_ParseTuple(arguments, "yy", &standard_library, &packages)) return nullptr;
    describe_application(standard_library, packages);
    return Py_NewRef(Py_None);
}

FUNCTION(add_renderer) {
    add_renderer(arguments);
    return Py_NewRef(Py_None);
}

FUNCTION(hook_calls) {
    PyObject *labels, *statements, *merge, *encode, *awaiting, *start, *attach, *is_own;
    if (!PyArg_ParseTuple(arguments, "O!O!OOOOOO", &PyDict_Type, &labels, &PyDict_Type, &statements, &merge, &encode,
                          &awaiting, &start, &attach, &is_own))
        return nullptr;
    ensure_started = Py_NewRef(start);
    reattach = Py_NewRef(attach);
    is_own_error = Py_NewRef(is_own);
    return calls_open(labels, merge, encode) && queries_open(statements, awaiting) ? Py_NewRef(Py_None) : nullptr;
}

FUNCTION(open_log) {
    log_lock();
    int file = log_open(), error = errno;
    stacks_reset();
    memory_reset();
    FOR_EACH_THREAD(thread)
        thread->wall.is_logged = false;
    struct event *event = log_append(EVENT_INTERVAL, 0, 0);
    if (event) event->value = read_clock(CLOCK_MONOTONIC);
    publish_running_calls();
    log_unlock();
    errno = error;
    return file < 0 ? none_or_os_error(false) : PyLong_FromLong(file);
}

static void stop_recording(void) {
    bool was_recording = atomic_exchange(&is_recording, false);
    join_hidden_thread(&sampling_thread);
    if (task_thread.exists) {
        Py_BEGIN_ALLOW_THREADS
        join_hidden_thread(&task_thread);
        Py_END_ALLOW_THREADS
    }
    stop_relay();
    stalls_reset();
    log_lock();
    if (was_recording) log_run_end();
    if (was_recording) flush_interval();
    threads_stop();
    log_unlock(); /* publishes the last events */
    log_lock();
    log_close();
    log_unlock();
}

FUNCTION(start) {
    long long cpu_period_ns, wall_period_ns;
    int may_signal_threads;
    if (!PyArg_ParseTuple(arguments, "LLp", &cpu_period_ns, &wall_period_ns, &may_signal_threads)) return nullptr;
    if (!may_signal_threads && !start_relay()) return none_or_os_error(false);
    log_lock();
    threads_start();
    is_recording = cpu_start(cpu_period_ns, may_signal_threads);
    log_unlock();
    struct thread *thread = register_this_thread(false);
    if (!thread || !thread->timer.exists || !scheduler_start(wall_period_ns, on_abandoned)) {
        none_or_os_error(false);
        stop_recording();
        return nullptr;
    }
    log_lock();
    register_python_threads();
    log_unlock();
    return Py_NewRef(Py_None);
}

FUNCTION(flush) {
    log_lock();
    if (is_recording) flush_interval();
    log_unlock();
    return Py_NewRef(Py_None);
}

FUNCTION(sample_now) {
    Py_BEGIN_ALLOW_THREADS
    await_cycle(&sampling_thread);
    await_cycle(&task_thread);
    Py_END_ALLOW_THREADS
    return Py_NewRef(Py_None);
}

FUNCTION(stop) {
    stop_recording();
    return Py_NewRef(Py_None);
}

FUNCTION(expect_spans) {
    may_have_spans = true;
    return Py_NewRef(Py_None);
}

FUNCTION(encode_tables) {
    return encode_tables(arguments);
}

FUNCTION(wake_futex) {
    Py_buffer word;
    if (!PyArg_ParseTuple(arguments, "w*", &word)) return nullptr;
    if (word.len >= (Py_ssize_t)sizeof(atomic_int)) wake_futex(word.buf);
    PyBuffer_Release(&word);
    return Py_NewRef(Py_None);
}

FUNCTION(count_threads) {
    return PyLong_FromLong(sampling_thread.exists + task_thread.exists + relay_thread.exists);
}

FUNCTION(register_thread) {
    if (is_recording) ensure_signal_stack();
    register_this_thread(false);
    return PyBool_FromLong(is_recording);
}

FUNCTION(name_thread) {
    int tid;
    PyObject *name;
    if (!PyArg_ParseTuple(arguments, "iU", &tid, &name)) return nullptr;
    log_lock();
    begin_peeking(READ_DIRECTLY);
    if (log_string(EVENT_NAME, (uintptr_t)name)) log_append(EVENT_THREAD_NAME, tid, 0);
    log_unlock();
    return Py_NewRef(Py_None);
}

FUNCTION(log_imports) {
    char *sample;
    Py_ssize_t size;
    if (PyBytes_AsStringAndSize(arguments, &sample, &size) < 0) return nullptr;
    log_lock();
    log_bytes(EVENT_IMPORTS, 0, sample, (size_t)size);
    log_unlock();
    return Py_NewRef(Py_None);
}

FUNCTION(begin_call) {
    if (reattach_if_abandoned(nullptr) < 0 || (!is_recording && !call_back(ensure_started))) return nullptr;
    return begin_call(arguments);
}

static PyObject *py_count_query([[maybe_unused]] PyObject *module, PyObject *const *arguments, Py_ssize_t count) {
    if (count < 1 || count > 4) return PyErr_Format(PyExc_TypeError, "count_query takes 1 to 4 arguments");
    HOLD_HOOK_LOCK;
    int64_t start_ns = PyLong_AsLongLong(arguments[0]);
    PyObject *statement = count > 1 ? arguments[1] : Py_None, *suspended = count > 2 ? arguments[2] : Py_None;
    PyObject *outcome = count > 3 ? arguments[3] : Py_None;
    return !PyErr_Occurred() && count_query(start_ns, statement, suspended, outcome) ? Py_NewRef(Py_None) : nullptr;
}

FUNCTION(call_site) {
    return PyLong_FromUnsignedLong(calling_site());
}

FUNCTION(capture_link) {
    return capture_link(LINK_OF_TASK);
}

FUNCTION(capture_greenlet_link) {
    return is_recording ? capture_link(LINK_OF_GREENLET) : Py_NewRef(Py_None);
}

FUNCTION(note_main_greenlet) {
    if (Py_TYPE(arguments) == python.context_type) note_main_greenlet(arguments);
    return Py_NewRef(Py_None);
}

FUNCTION(join_context) {
    if (is_recording) join_context(arguments);
    return Py_NewRef(Py_None);
}

static PyObject *py_run_linked([[maybe_unused]] PyObject *module, PyObject *arguments, PyObject *keywords) {
    return run_linked(arguments, keywords);
}

FUNCTION(begin_run) {
    run_outlasts_calls = arguments == Py_True;
    begin_run();
    return Py_NewRef(Py_None);
}

FUNCTION(is_in_run) {
    if (!is_recording || !may_be_run()) return Py_NewRef(Py_False);
    log_lock();
    uint64_t owner = running_owner();
    log_unlock();
    return PyBool_FromLong(owner == RUN_ID);
}

FUNCTION(observe_wakeups) {
    PyObject *method;
    const char *name;
    return PyArg_ParseTuple(arguments, "Os", &method, &name) ? observe_wakeups(method, name) : nullptr;
}

FUNCTION(wake_loop_thread) {
    if (is_recording) wake_loop_thread();
    return Py_NewRef(Py_None);
}

FUNCTION(end_loop) {
    if (is_recording) end_loop(arguments == Py_True);
    return Py_NewRef(Py_None);
}

FUNCTION(join_worker) {
    int tid;
    long long since;
    if (!PyArg_ParseTuple(arguments, "iL", &tid, &since)) return nullptr;
    return PyLong_FromLongLong(is_recording ? join_worker(tid, since) : since);
}

FUNCTION(link_stacks) {
    if (!is_recording) return Py_NewRef(Py_None);
    uint32_t site = arguments == Py_True ? calling_site() : 0;
    log_lock();
    link_stacks(site);
    log_unlock();
    return Py_NewRef(Py_None);
}

FUNCTION(begin_task_wait) {
    struct task_wait outer = is_recording ? begin_task_wait() : (struct task_wait){0};
    return Py_BuildValue("kkI", outer.call, outer.context, outer.site);
}

FUNCTION(end_task_wait) {
    struct task_wait outer;
    if (!PyArg_ParseTuple(arguments, "(kkI)", &outer.call, &outer.context, &outer.site)) return nullptr;
    swap_task_wait(outer);
    return Py_NewRef(Py_None);
}

static void wake_sampler(void) {
    wake_hidden_thread(&sampling_thread);
}

FUNCTION(watch_loop) {
    PyObject *loop, *is_running, *tasks;
    long long period_ns;
    int is_in_callback;
    if (!PyArg_ParseTuple(arguments, "OOOLp", &loop, &is_running, &tasks, &period_ns, &is_in_callback)) return nullptr;
    if (!is_recording) return Py_NewRef(Py_None);
    watch_loop(loop, is_running == Py_None ? nullptr : is_running, PySet_CheckExact(tasks) ? tasks : nullptr, period_ns,
               is_in_callback, wake_sampler);
    return Py_NewRef(Py_None);
}

FUNCTION(unwatch_loop) {
    long tid = PyLong_AsLong(arguments);
    if (PyErr_Occurred()) return nullptr;
    unwatch_loop((pid_t)tid);
    return Py_NewRef(Py_None);
}

FUNCTION(watch_tasks) {
    long long period_ns;
    PyObject *compiled_type, *python_type, *tasks, *greenlets;
    if (!PyArg_ParseTuple(arguments, "LOOOO", &period_ns, &compiled_type, &python_type, &tasks, &greenlets))
        return nullptr;
    return watch_tasks(period_ns, compiled_type, python_type, tasks, greenlets) ? Py_NewRef(Py_None) : nullptr;
}

FUNCTION(hook_task_names) {
    PyObject *type, *on_rename;
    if (!PyArg_ParseTuple(arguments, "O!O", &PyType_Type, &type, &on_rename)) return nullptr;
    return PyBool_FromLong(hook_task_names(type, on_rename));
}

FUNCTION(ignore_sigterm) {
    signal(SIGTERM, SIG_IGN);
    return Py_NewRef(Py_None);
}

FUNCTION(hook_fatal_signals) {
    hook_fatal_signals();
    return Py_NewRef(Py_None);
}

FUNCTION(hook_exit) {
    return PyBool_FromLong(hook_exit());
}

FUNCTION(hook_kills) {
    PyObject *kill, *killpg, *on_kill;
    if (!PyArg_ParseTuple(arguments, "OOO", &kill, &killpg, &on_kill)) return nullptr;
    hook_kills(kill, killpg, on_kill);
    return Py_NewRef(Py_None);
}

FUNCTION(hook_sys_exit) {
    PyObject *sys_exit, *callback;
    if (!PyArg_ParseTuple(arguments, "OO", &sys_exit, &callback)) return nullptr;
    hook_sys_exit(sys_exit, callback);
    return Py_NewRef(Py_None);
}

FUNCTION(send_exit_status) {
    int connection, timeout_ms;
    if (!PyArg_ParseTuple(arguments, "ii", &connection, &timeout_ms)) return nullptr;
    send_exit_status_to(connection, timeout_ms);
    return Py_NewRef(Py_None);
}

FUNCTION(yield_signal) {
    long number = PyLong_AsLong(arguments);
    if (PyErr_Occurred()) return nullptr;
    log_lock();
    if (is_recording) keep_timer_signal((int)number);
    log_unlock();
    return Py_NewRef(Py_None);
}

FUNCTION(note_python_handler) {
    long number = PyLong_AsLong(arguments);
    if (PyErr_Occurred()) return nullptr;
    note_python_handler((int)number);
    return Py_NewRef(Py_None);
}

FUNCTION(follow_signal_mask) {
    follow_signal_mask();
    return Py_NewRef(Py_None);
}

FUNCTION(hook_locks) {
    PyObject *lock, *rlock, *ignored;
    if (!PyArg_ParseTuple(arguments, "O!O!O!", &PyType_Type, &lock, &PyType_Type, &rlock, &PyTuple_Type, &ignored))
        return nullptr;
    return PyBool_FromLong(hook_locks(lock, rlock, ignored));
}

FUNCTION(observe_queries) {
    PyObject *type, *observer, *variable;
    const char *name;
    if (!PyArg_ParseTuple(arguments, "O!sOO", &PyType_Type, &type, &name, &observer, &variable)) return nullptr;
    return PyBool_FromLong(observe_queries(type, name, observer, variable));
}

FUNCTION(hook_allocators) {
    return PyBool_FromLong(!IS_FREE_THREADED && hook_python_allocators());
}

FUNCTION(disable_free_lists) {
    return PyBool_FromLong(disable_free_lists());
}

FUNCTION(hook_c_allocator) {
    return none_or_os_error(hook_c_allocator());
}

FUNCTION(hook_numpy) {
    bool is_hooked = hook_numpy_allocator(arguments);
    PyErr_Clear();
    return PyBool_FromLong(is_hooked);
}

FUNCTION(on_collection) {
    PyObject *phase, *details;
    if (!PyArg_ParseTuple(arguments, "UO", &phase, &details)) return nullptr;
    collecting_state = PyUnicode_CompareWithASCIIString(phase, "start") == 0 ? PyThreadState_Get() : nullptr;
    keep_free_lists_disabled();
    return Py_NewRef(Py_None);
}

static PyObject *py_on_raise([[maybe_unused]] PyObject *module, PyObject *const *arguments, Py_ssize_t count) {
    if (count == 3 && PyExceptionInstance_Check(arguments[2])) record_exception(arguments[2]);
    PyErr_Clear(); /* an error here would replace the program's exception */
    return Py_NewRef(Py_None);
}

#define METHOD(name, flags) {#name, (PyCFunction)(void (*)(void))py_##name, flags, nullptr}
static PyMethodDef methods[] = {
    METHOD(open, METH_VARARGS),
    METHOD(measure_layout, METH_VARARGS),
    METHOD(probe, METH_NOARGS),
    METHOD(define, METH_VARARGS),
    METHOD(describe, METH_VARARGS),
    METHOD(describe_application, METH_VARARGS),
    METHOD(add_renderer, METH_O),
    METHOD(hook_calls, METH_VARARGS),
    METHOD(open_log, METH_NOARGS),
    METHOD(start, METH_VARARGS),
    METHOD(flush, METH_NOARGS),
    METHOD(sample_now, METH_NOARGS),
    METHOD(stop, METH_NOARGS),
    METHOD(expect_spans, METH_NOARGS),
    METHOD(encode_tables, METH_VARARGS),
    METHOD(wake_futex, METH_VARARGS),
    METHOD(count_threads, METH_NOARGS),
    METHOD(register_thread, METH_NOARGS),
    METHOD(name_thread, METH_VARARGS),
    METHOD(log_imports, METH_O),
    METHOD(begin_call, METH_O),
    METHOD(count_query, METH_FASTCALL),
    METHOD(call_site, METH_NOARGS),
    METHOD(capture_link, METH_NOARGS),
    METHOD(capture_greenlet_link, METH_NOARGS),
    METHOD(note_main_greenlet, METH_O),
    METHOD(join_context, METH_O),
    METHOD(run_linked, METH_VARARGS | METH_KEYWORDS),
    METHOD(begin_run, METH_O),
    METHOD(is_in_run, METH_NOARGS),
    METHOD(observe_wakeups, METH_VARARGS),
    METHOD(wake_loop_thread, METH_NOARGS),
    METHOD(end_loop, METH_O),
    METHOD(join_worker, METH_VARARGS),
    METHOD(link_stacks, METH_O),
    METHOD(begin_task_wait, METH_NOARGS),
    METHOD(end_task_wait, METH_VARARGS),
    METHOD(watch_loop, METH_VARARGS),
    METHOD(unwatch_loop, METH_O),
    METHOD(watch_tasks, METH_VARARGS),
    METHOD(hook_task_names, METH_VARARGS),
    METHOD(ignore_sigterm, METH_NOARGS),
    METHOD(hook_fatal_signals, METH_NOARGS),
    METHOD(hook_exit, METH_NOARGS),
    METHOD(hook_kills, METH_VARARGS),
    METHOD(hook_sys_exit, METH_VARARGS),
    METHOD(send_exit_status, METH_VARARGS),
    METHOD(yield_signal, METH_O),
    METHOD(note_python_handler, METH_O),
    METHOD(follow_signal_mask, METH_NOARGS),
    METHOD(hook_locks, METH_VARARGS),
    METHOD(observe_queries, METH_VARARGS),
    METHOD(hook_allocators, METH_NOARGS),
    METHOD(disable_free_lists, METH_NOARGS),
    METHOD(hook_c_allocator, METH_NOARGS),
    METHOD(hook_numpy, METH_O),
    METHOD(on_collection, METH_VARARGS),
    METHOD(on_raise, METH_FASTCALL),
    {nullptr, nullptr, 0, nullptr},
};

static PyModuleDef_Slot slots[] = {
#ifdef Py_GIL_DISABLED
    {Py_mod_gil, Py_MOD_GIL_NOT_USED},
#endif
    {},
};

static struct PyModuleDef definition = {
    PyModuleDef_HEAD_INIT,
    .m_name = "phlareweb.agent._native",
    .m_methods = methods,
    .m_slots = slots,
};

[[gnu::visibility("default")]] PyObject *PyInit__native(void) {
    return PyModuleDef_Init(&definition);
}
