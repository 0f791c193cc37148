/* Lock waits, lock holds and exceptions. Each is seen, a sample of them is recorded, and its values are scaled up.
 *
 * Locks are timed by replacing function pointers in the method tables of their types. Lock objects and types stay the
 * same, so the program sees no difference, and locks that existed before the start are timed as well.
 * Everything here runs with the GIL.
 */
#include "native.h"

#include <sys/uio.h>

/* An acquisition that takes less time did not wait. */
#define MIN_WAIT_NS (10 * MICROSECOND)
/* Longer waits and holds are always recorded. */
#define LONG_NS (10 * MILLISECOND)
#define HOLD_SLOTS 1024

/* Methods have different calling conventions, but all take at most four word-sized arguments in registers. */
typedef PyObject *(*method)(PyObject *self, void *, void *, void *);
enum operation { ACQUIRE, ACQUIRE_AGAIN, RELEASE, RELEASE_ALL };

static struct hold { PyObject *lock; int64_t since; int depth; } holds[HOLD_SLOTS];
/* The first `free` events after each drain are all recorded. The n-th is recorded with probability `free` / n. */
static struct budget { double free, seen; } wait_budget = {8, 0}, hold_budget = {1, 0}, exception_budget = {4, 0};
static PyObject *ignored_globals; /* a tuple with the namespaces of modules whose locks are not timed */

void reset_event_budgets(void) { wait_budget.seen = hold_budget.seen = exception_budget.seen = 0; }

/* Returns how many events this one represents, or 0 if it is not recorded. */
static double sample_weight(struct budget *budget, int64_t duration_ns) {
    double probability = budget->free / ++budget->seen + (double)duration_ns / LONG_NS;
    return probability >= 1 ? 1 : random_fraction() < probability ? 1 / probability : 0;
}

static void log_weighted(enum event_kind kind, int64_t duration_ns, double weight) {
    struct event *event = log_stack(kind, current_tid(), PyGILState_GetThisThreadState(), MAX_FRAMES);
    if (!event) return;
    event->value = (int64_t)((double)duration_ns * weight);
    event->count = round_randomly(weight);
}

static void record_duration(enum event_kind kind, struct budget *budget, int64_t duration_ns) {
    double weight = sample_weight(budget, duration_ns);
    if (!weight) return;
    log_lock();
    log_weighted(kind, duration_ns, weight);
    log_unlock();
}

static bool is_caller_timed(void) {
    if (is_in_profiler) return false;
    PyObject *globals = PyEval_GetGlobals();
    for (Py_ssize_t index = PyTuple_Size(ignored_globals); index--;)
        if (globals == PyTuple_GetItem(ignored_globals, index)) return false;
    return true;
}

static PyObject *call_timed(enum operation operation, method original, PyObject *lock, void *a, void *b, void *c) {
    if (!is_recording) return original(lock, a, b, c);
    struct hold *hold = &holds[((uintptr_t)lock >> 4) % HOLD_SLOTS];
    if (operation == RELEASE || operation == RELEASE_ALL) {
        bool ends = hold->lock == lock && (operation == RELEASE_ALL || --hold->depth == 0);
        int64_t held_ns = ends ? read_clock(CLOCK_MONOTONIC) - hold->since : 0;
        if (ends) hold->lock = NULL;
        PyObject *result = original(lock, a, b, c);
        if (ends && result) record_duration(EVENT_LOCK_HOLD, &hold_budget, held_ns);
        return result;
    }

    bool is_timed = is_caller_timed();
    int64_t start = is_timed ? read_clock(CLOCK_MONOTONIC) : 0;
    if (this_thread) this_thread->waits_for_lock = true;
    PyObject *result = original(lock, a, b, c);
    if (this_thread) this_thread->waits_for_lock = false;
    if (!is_timed || !result) return result;

    int64_t end = read_clock(CLOCK_MONOTONIC);
    if (result == Py_True && operation == ACQUIRE_AGAIN && hold->lock == lock) hold->depth++;
    else if (result == Py_True) *hold = (struct hold){lock, end, 1};
    if (end - start >= MIN_WAIT_NS) record_duration(EVENT_LOCK_WAIT, &wait_budget, end - start);
    return result;
}

#define HOOK(name, operation)                                                  \
    static method original_##name;                                             \
    static PyObject *hook_##name(PyObject *lock, void *a, void *b, void *c) {  \
        return call_timed(operation, original_##name, lock, a, b, c);          \
    }
HOOK(lock_acquire, ACQUIRE)
HOOK(lock_enter, ACQUIRE)
HOOK(lock_release, RELEASE)
HOOK(lock_exit, RELEASE)
HOOK(rlock_acquire, ACQUIRE_AGAIN)
HOOK(rlock_enter, ACQUIRE_AGAIN)
HOOK(rlock_release, RELEASE)
HOOK(rlock_exit, RELEASE)
HOOK(rlock_release_save, RELEASE_ALL)

static bool replace_method(PyObject *type, const char *name, method hook, method *original) {
    if (*original) return true;
    for (PyMethodDef *entry = PyType_GetSlot((PyTypeObject *)type, Py_tp_methods); entry && entry->ml_name; entry++) {
        if (strcmp(entry->ml_name, name) != 0 || entry->ml_flags & METH_METHOD) continue;
        *original = (method)(void (*)(void))entry->ml_meth;
        /* Unlike an assignment, this fails without a crash if the table is read-only. */
        struct iovec local = {&hook, sizeof hook}, remote = {&entry->ml_meth, sizeof hook};
        return process_vm_writev(getpid(), &local, 1, &remote, 1, 0) == sizeof hook;
    }
    return false;
}

bool hook_locks(PyObject *lock, PyObject *rlock, PyObject *ignored) {
#define REPLACE(type, name, suffix) replace_method(type, name, hook_##type##_##suffix, &original_##type##_##suffix)
    ignored_globals = Py_NewRef(ignored);
    return REPLACE(lock, "release", release) && REPLACE(lock, "__exit__", exit) &&
           REPLACE(lock, "acquire", acquire) && REPLACE(lock, "__enter__", enter) &&
           REPLACE(rlock, "release", release) && REPLACE(rlock, "__exit__", exit) &&
           REPLACE(rlock, "_release_save", release_save) &&
           REPLACE(rlock, "acquire", acquire) && REPLACE(rlock, "__enter__", enter);
}

/* `sys.monitoring` reports an exception again in each frame that it passes through. */
static bool is_raised_here(PyObject *exception) {
    PyObject *traceback = PyException_GetTraceback(exception);
    PyObject *inner = traceback ? PyObject_GetAttrString(traceback, "tb_next") : NULL;
    Py_XDECREF(traceback);
    Py_XDECREF(inner);
    return inner == Py_None;
}

void record_exception(PyObject *exception) {
    if (!is_recording || is_in_profiler || !is_raised_here(exception)) return;
    double weight = sample_weight(&exception_budget, 0);
    if (!weight) return;
    PyObject *module = PyObject_GetAttrString((PyObject *)Py_TYPE(exception), "__module__");
    PyObject *name = module ? PyType_GetName(Py_TYPE(exception)) : NULL;
    PyObject *text = name ? PyUnicode_FromFormat("%S.%S", module, name) : NULL;
    Py_ssize_t size;
    const char *utf8 = text ? PyUnicode_AsUTF8AndSize(text, &size) : NULL;
    if (utf8) {
        log_lock();
        struct event *event = log_append(EVENT_EXCEPTION_TYPE, 0, (size_t)size);
        if (event) {
            memcpy(event->payload, utf8, (size_t)size);
            log_weighted(EVENT_EXCEPTION, 0, weight);
        }
        log_unlock();
    }
    Py_XDECREF(text);
    Py_XDECREF(name);
    Py_XDECREF(module);
}
