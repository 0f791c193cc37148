/* Samples lock waits and lock holds.
 *
 * Locks are timed by replacing function pointers in the method tables of their types. Lock objects and types stay the
 * same, so the program sees no difference, and locks that existed before the start are timed as well.
 * Everything here runs with the GIL.
 */
#include "locks.h"

#include "counted.h"
#include "definitions.h"
#include "interpreter.h"
#include "threads.h"

/* An acquisition that takes less time did not wait. */
#define MIN_WAIT_NS (10 * MICROSECOND)
#define HOLD_SLOTS 1024
#define TYPE_ALLOC 304 /* the offset of PyTypeObject.tp_alloc */

/* Methods have different calling conventions, but all take at most four word-sized arguments in registers. */
typedef PyObject *(*method)(PyObject *self, void *, void *, void *);
enum operation { ACQUIRE, ACQUIRE_AGAIN, RELEASE, RELEASE_ALL };

static struct hold { PyObject *lock; int64_t since; int depth; } holds[HOLD_SLOTS];
static struct budget wait_budget = {.free = 8}, hold_budget = {.free = 1};
static PyObject *creation_site;
static PyObject *ignored_globals; /* a tuple with the namespaces of modules whose locks are not timed */

static void record_duration(enum event_kind kind, struct budget *budget, PyObject *lock, int64_t duration_ns) {
    double weight = sample_weight(budget, duration_ns);
    if (!weight) return;
    log_lock();
    uint32_t site = creation_site ? log_definition(description_of(OBJECT_LOCK, (uintptr_t)lock)) : 0;
    struct event *event = log_weighted(kind, duration_ns, weight);
    if (event) event->reference = site;
    log_unlock();
}

static bool is_caller_timed(void) {
    PyObject *globals = PyEval_GetGlobals();
    for (Py_ssize_t index = PyTuple_Size(ignored_globals); index--;)
        if (globals == PyTuple_GetItem(ignored_globals, index)) return false;
    return true;
}

static PyObject *call_timed(enum operation operation, method original, PyObject *lock, void *a, void *b, void *c) {
    if (!is_recording || !is_in_profiled_interpreter()) return original(lock, a, b, c);
    struct hold *hold = &holds[((uintptr_t)lock >> 4) % HOLD_SLOTS];
    if (operation == RELEASE || operation == RELEASE_ALL) {
        bool ends = hold->lock == lock && (operation == RELEASE_ALL || --hold->depth == 0);
        int64_t held_ns = ends ? read_clock(CLOCK_MONOTONIC) - hold->since : 0;
        if (ends) hold->lock = NULL;
        PyObject *result = original(lock, a, b, c);
        if (ends && result) record_duration(EVENT_LOCK_HOLD, &hold_budget, lock, held_ns);
        return result;
    }

    bool is_timed = is_caller_timed();
    int64_t start = is_timed ? read_clock(CLOCK_MONOTONIC) : 0;
    struct thread *thread = this_thread();
    if (thread) thread->waits_for_lock = true;
    PyObject *result = original(lock, a, b, c);
    if (thread) thread->waits_for_lock = false;
    if (!is_timed || !result) return result;

    int64_t end = read_clock(CLOCK_MONOTONIC);
    if (result == Py_True && operation == ACQUIRE_AGAIN && hold->lock == lock) hold->depth++;
    else if (result == Py_True) *hold = (struct hold){lock, end, 1};
    if (end - start >= MIN_WAIT_NS) record_duration(EVENT_LOCK_WAIT, &wait_budget, lock, end - start);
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

static PyObject *allocate_lock(PyTypeObject *type, Py_ssize_t items) {
    PyObject *site = is_in_profiled_interpreter() ? PyObject_CallNoArgs(creation_site) : NULL;
    PyObject *lock = ignore_error() ? PyType_GenericAlloc(type, items) : NULL;
    if (lock) describe(OBJECT_LOCK, lock, site ? (uint32_t)PyLong_AsUnsignedLongMask(site) : 0);
    Py_XDECREF(site);
    return lock;
}

static bool hook_creation(PyObject *type) {
    allocfunc hook = allocate_lock;
    return word_at(type, TYPE_ALLOC) == (uintptr_t)PyType_GenericAlloc &&
           write_memory((char *)type + TYPE_ALLOC, &hook, sizeof hook);
}

bool hook_locks(PyObject *lock, PyObject *rlock, PyObject *ignored, PyObject *site) {
#define REPLACE(type, name, suffix) replace_method(type, name, hook_##type##_##suffix, &original_##type##_##suffix)
    ignored_globals = Py_NewRef(ignored);
    creation_site = site == Py_None ? NULL : Py_NewRef(site);
    if (creation_site && !(hook_creation(lock) && hook_creation(rlock))) return false;
    return REPLACE(lock, "release", release) && REPLACE(lock, "__exit__", exit) &&
           REPLACE(lock, "acquire", acquire) && REPLACE(lock, "__enter__", enter) &&
           REPLACE(rlock, "release", release) && REPLACE(rlock, "__exit__", exit) &&
           REPLACE(rlock, "_release_save", release_save) &&
           REPLACE(rlock, "acquire", acquire) && REPLACE(rlock, "__enter__", enter);
}
