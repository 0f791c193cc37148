/* Samples lock waits and lock holds, and notes the holders for dumps.
 *
 * Locks are timed by replacing function pointers in the method tables of their types. Lock objects and types stay the
 * same, so the program sees no difference, and locks that existed before the start are timed as well.
 * Everything here runs with the GIL. Without one, a shared table of holds would make all threads contend, so locks are
 * only followed for the critical path there.
 *
 * Wrappers would change `type()` and miss existing locks.
 */
#include "locks.h"

#include "counted.h"
#include "holds.h"
#include "paths.h"

/* An acquisition that takes less time did not wait. */
constexpr int64_t MIN_WAIT_NS = 10 * MICROSECOND;
constexpr int IGNORED_MODULES = 2;

/* Methods have different calling conventions, but all take at most four word-sized arguments in registers. */
typedef PyObject *(*method)(PyObject *self, void *, void *, void *);

/* Bits that describe a method. Each hook inlines its function, so that the tests of these bits cost nothing. */
enum operation { PLAIN = 0, REENTRANT = 1, OF_BLOCK = 2 };

static struct budget wait_budget = {.free = 8}, hold_budget = {.free = 1};
static PyObject *ignored_globals[IGNORED_MODULES]; /* the namespaces of modules whose locks are not timed */
/* Of all locks. A release needs the GIL, so an acquisition that succeeds without one meanwhile has not waited. */
static uint64_t releases;
static int acquire_flags; /* the calling convention of `Lock.acquire` */

static void record_duration(enum event_kind kind, struct budget *budget, int64_t duration_ns) {
    double weight = sample_weight(budget, duration_ns);
    if (!weight) return;
    log_lock();
    log_weighted(kind, duration_ns, weight);
    log_unlock();
}

static bool is_caller_timed(void) {
    if (IS_FREE_THREADED) return false;
    PyObject *globals = PyEval_GetGlobals();
    for (int index = 0; index < IGNORED_MODULES; index++)
        if (globals == ignored_globals[index]) return false;
    return true;
}

/* Also while nothing is recorded, so that the table has no outdated holder when recording resumes. */
[[gnu::always_inline]] static inline PyObject *release(enum operation operation, method original, PyObject *lock,
                                                       void *a, void *b, void *c) {
    if (!is_in_profiled_interpreter()) return original(lock, a, b, c);
    if (is_recording) wake_lock_waiters(lock);
    if (IS_FREE_THREADED) return original(lock, a, b, c);
    releases++;
    struct hold *hold = find_hold(lock);
    if (!hold || (operation & REENTRANT && --hold->depth != 0)) return original(lock, a, b, c);
    int64_t held_ns = hold->is_timed && is_recording ? read_clock(CLOCK_MONOTONIC) - hold->since : 0;
    end_hold(hold);
    PyObject *result = original(lock, a, b, c);
    if (result && held_ns) record_duration(EVENT_LOCK_HOLD, &hold_budget, held_ns);
    return result;
}

/* Returns whether the calling thread has only entered a reentrant lock again. Otherwise any entry is outdated. */
static inline bool is_reentry(enum operation operation, PyObject *lock, PyThreadState *state) {
    struct hold *known = find_hold(lock);
    if (known && operation & REENTRANT && known->state == state) return ++known->depth;
    if (known) end_hold(known);
    return false;
}

/* The calling thread has acquired a lock at the time `since`. */
static inline void note_holder(enum operation operation, PyObject *lock, PyThreadState *state,
                               const struct thread *thread, bool is_timed, int64_t since) {
    /* The other locks that `threading` acquires are signals, which another thread releases. */
    if (is_reentry(operation, lock, state) || !(is_timed || operation & OF_BLOCK)) return;
    begin_hold(lock, state, thread ? thread->tid : current_tid(), since, operation & OF_BLOCK)->is_timed = is_timed;
}

/* Whether these are the arguments of `Lock.acquire(False)`, which a condition calls for every notification. */
static bool is_nonblocking(void *arguments, void *count) {
    if (acquire_flags & METH_FASTCALL) return count && *(PyObject **)arguments == Py_False;
    return acquire_flags & METH_VARARGS && Py_SIZE((PyObject *)arguments) && PyTuple_GetItem(arguments, 0) == Py_False;
}

/* The clock is the largest cost here, so an acquisition that does not wait reads it at most once. */
[[gnu::always_inline]] static inline PyObject *acquire(enum operation operation, method original, PyObject *lock,
                                                       void *a, void *b, void *c) {
    PyThreadState *state = PyThreadState_Get();
    if (word_at(state, THREAD_INTERPRETER) != (uintptr_t)profiled_interpreter) return original(lock, a, b, c);
    if (!is_recording || (operation == PLAIN && is_nonblocking(a, b))) {
        PyObject *result = original(lock, a, b, c);
        if (IS_FREE_THREADED || result != Py_True) return result;
        if (is_recording)
            note_holder(operation, lock, state, this_thread(), is_caller_timed(), read_clock(CLOCK_MONOTONIC));
        else
            is_reentry(operation, lock, state);
        return result;
    }
    bool is_timed = is_caller_timed();
    int64_t start = read_clock(CLOCK_MONOTONIC);
    struct thread *thread = this_thread();
    if (thread) atomic_store_explicit(&thread->waits_for_lock, true, memory_order_relaxed);
    bool is_traced = thread && begin_lock_wait(thread, lock, start);
    uint64_t earlier_releases = releases;
    PyObject *result = original(lock, a, b, c);
    if (is_traced) end_lock_wait(thread);
    if (thread) atomic_store_explicit(&thread->waits_for_lock, false, memory_order_relaxed);
    if (IS_FREE_THREADED || !result) return result;

    bool may_have_waited = result != Py_True || releases != earlier_releases;
    int64_t end = may_have_waited ? read_clock(CLOCK_MONOTONIC) : start;
    if (result == Py_True) note_holder(operation, lock, state, thread, is_timed, end);
    if (is_timed && end - start >= MIN_WAIT_NS) record_duration(EVENT_LOCK_WAIT, &wait_budget, end - start);
    return result;
}

#define HOOK(name, timed, operation)                                                                                   \
    static method original_##name;                                                                                     \
    static PyObject *hook_##name(PyObject *lock, void *a, void *b, void *c) {                                          \
        return timed(operation, original_##name, lock, a, b, c);                                                       \
    }
HOOK(lock_acquire, acquire, PLAIN)
HOOK(lock_enter, acquire, OF_BLOCK)
HOOK(lock_release, release, PLAIN)
HOOK(lock_exit, release, PLAIN)
HOOK(rlock_acquire, acquire, REENTRANT)
HOOK(rlock_enter, acquire, REENTRANT | OF_BLOCK)
HOOK(rlock_release, release, REENTRANT)
HOOK(rlock_exit, release, REENTRANT)
HOOK(rlock_release_save, release, PLAIN)

bool hook_locks(PyObject *lock, PyObject *rlock, PyObject *ignored) {
#define REPLACE(type, name, suffix) replace_method(type, name, hook_##type##_##suffix, &original_##type##_##suffix)
    if (PyTuple_Size(ignored) != IGNORED_MODULES) return false;
    for (int index = 0; index < IGNORED_MODULES; index++)
        ignored_globals[index] = Py_NewRef(PyTuple_GetItem(ignored, index));
    for (PyMethodDef *entry = PyType_GetSlot((PyTypeObject *)lock, Py_tp_methods); entry && entry->ml_name; entry++)
        if (strcmp(entry->ml_name, "acquire") == 0) acquire_flags = entry->ml_flags;
    return REPLACE(lock, "release", release) && REPLACE(lock, "__exit__", exit) && REPLACE(lock, "acquire", acquire) &&
           REPLACE(lock, "__enter__", enter) && REPLACE(rlock, "release", release) &&
           REPLACE(rlock, "__exit__", exit) && REPLACE(rlock, "_release_save", release_save) &&
           REPLACE(rlock, "acquire", acquire) && REPLACE(rlock, "__enter__", enter);
}
