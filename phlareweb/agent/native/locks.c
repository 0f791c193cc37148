/* Samples lock waits and lock holds.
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
#include "paths.h"

/* An acquisition that takes less time did not wait. */
constexpr int64_t MIN_WAIT_NS = 10 * MICROSECOND;
constexpr int HOLD_SLOTS = 1024;
constexpr int IGNORED_MODULES = 2;

/* Methods have different calling conventions, but all take at most four word-sized arguments in registers. */
typedef PyObject *(*method)(PyObject *self, void *, void *, void *);

enum operation { ACQUIRE, ACQUIRE_AGAIN, RELEASE, RELEASE_ALL };

static struct hold {
    PyObject *lock;
    int64_t since;
    int depth;
} holds[HOLD_SLOTS];
static struct budget wait_budget = {.free = 8}, hold_budget = {.free = 1};
static PyObject *ignored_globals[IGNORED_MODULES]; /* the namespaces of modules whose locks are not timed */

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

static struct hold *hold_of(PyObject *lock) {
    return &holds[((uintptr_t)lock >> 4) % HOLD_SLOTS];
}

static PyObject *release(enum operation operation, method original, PyObject *lock, void *a, void *b, void *c) {
    struct hold *hold = hold_of(lock);
    if (!is_recording || !is_in_profiled_interpreter()) return original(lock, a, b, c);
    wake_lock_waiters(lock);
    if (hold->lock != lock) return original(lock, a, b, c);
    if (operation == RELEASE && --hold->depth != 0) return original(lock, a, b, c);
    int64_t held_ns = read_clock(CLOCK_MONOTONIC) - hold->since;
    hold->lock = nullptr;
    PyObject *result = original(lock, a, b, c);
    if (result) record_duration(EVENT_LOCK_HOLD, &hold_budget, held_ns);
    return result;
}

static PyObject *acquire(enum operation operation, method original, PyObject *lock, void *a, void *b, void *c) {
    if (!is_recording || !is_in_profiled_interpreter()) return original(lock, a, b, c);
    bool is_timed = is_caller_timed();
    int64_t start = read_clock(CLOCK_MONOTONIC);
    struct thread *thread = this_thread();
    if (thread) atomic_store_explicit(&thread->waits_for_lock, true, memory_order_relaxed);
    bool is_traced = thread && begin_lock_wait(thread, lock, start);
    PyObject *result = original(lock, a, b, c);
    if (is_traced) end_lock_wait(thread);
    if (thread) atomic_store_explicit(&thread->waits_for_lock, false, memory_order_relaxed);
    if (!is_timed || !result) return result;

    int64_t end = read_clock(CLOCK_MONOTONIC);
    struct hold *hold = hold_of(lock);
    if (result == Py_True && operation == ACQUIRE_AGAIN && hold->lock == lock)
        hold->depth++;
    else if (result == Py_True)
        *hold = (struct hold){lock, end, 1};
    if (end - start >= MIN_WAIT_NS) record_duration(EVENT_LOCK_WAIT, &wait_budget, end - start);
    return result;
}

#define HOOK(name, timed, operation)                                                                                   \
    static method original_##name;                                                                                     \
    static PyObject *hook_##name(PyObject *lock, void *a, void *b, void *c) {                                          \
        return timed(operation, original_##name, lock, a, b, c);                                                       \
    }
HOOK(lock_acquire, acquire, ACQUIRE)
HOOK(lock_enter, acquire, ACQUIRE)
HOOK(lock_release, release, RELEASE)
HOOK(lock_exit, release, RELEASE)
HOOK(rlock_acquire, acquire, ACQUIRE_AGAIN)
HOOK(rlock_enter, acquire, ACQUIRE_AGAIN)
HOOK(rlock_release, release, RELEASE)
HOOK(rlock_exit, release, RELEASE)
HOOK(rlock_release_save, release, RELEASE_ALL)

bool hook_locks(PyObject *lock, PyObject *rlock, PyObject *ignored) {
#define REPLACE(type, name, suffix) replace_method(type, name, hook_##type##_##suffix, &original_##type##_##suffix)
    if (PyTuple_Size(ignored) != IGNORED_MODULES) return false;
    for (int index = 0; index < IGNORED_MODULES; index++)
        ignored_globals[index] = Py_NewRef(PyTuple_GetItem(ignored, index));
    return REPLACE(lock, "release", release) && REPLACE(lock, "__exit__", exit) && REPLACE(lock, "acquire", acquire) &&
           REPLACE(lock, "__enter__", enter) && REPLACE(rlock, "release", release) &&
           REPLACE(rlock, "__exit__", exit) && REPLACE(rlock, "_release_save", release_save) &&
           REPLACE(rlock, "acquire", acquire) && REPLACE(rlock, "__enter__", enter);
}
