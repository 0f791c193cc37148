/* Times the query methods of compiled database drivers. Their types are immutable, and stay as they are: only the
 * C function behind a method is replaced. Everything here runs with the GIL.
 */
#include "drivers.h"

#include "interpreter.h"
#include "log.h"

/* SQLite can run a query in less time than counting it takes. Beyond this many per second, one query in STRIDE stands
 * for all the short ones. The stride is prime, so that it does not fall into step with a loop. */
enum { MAX_EXACT_PER_SECOND = 10000, STRIDE = 61 };

/* A longer query always counts for itself. As a sample, a slow one would be lost, or multiplied by STRIDE. */
constexpr int64_t MAX_SAMPLED_NS = 10 * MICROSECOND;

/* A fetch that takes less CPU time has mostly converted rows, which is no time in the database for any driver. */
constexpr int64_t MIN_FETCH_CPU_NS = MILLISECOND;

/* Fits every calling convention: unused arguments are passed on untouched. */
typedef PyObject *(*method)(PyObject *, void *, void *, void *);

static struct hook {
    method original;
    int flags;
    bool is_fetch;
    PyObject *observer;
} hooks[9];

static size_t hook_count;
/* `current_timing` of `operations.py`, and the name of its value's attribute. */
static PyObject *timing_variable, *subject_name;

static int weight_at(int64_t now_ns, int64_t duration_ns) {
    static int64_t second_ns;
    static unsigned seen, skipped;
    HOLD_HOOK_LOCK;
    if (now_ns - second_ns >= 1000 * MILLISECOND) second_ns = now_ns, seen = 0;
    if (++seen <= MAX_EXACT_PER_SECOND || duration_ns > MAX_SAMPLED_NS) return 1;
    return ++skipped % STRIDE ? 0 : STRIDE;
}

static PyObject *first_argument(int flags, void *a, void *b) {
    if (flags & METH_O) return a;
    if (flags & METH_FASTCALL) return (Py_ssize_t)b > 0 ? *(PyObject **)a : Py_None;
    return flags & METH_VARARGS && PyTuple_Size(a) > 0 ? PyTuple_GetItem(a, 0) : Py_None;
}

static bool is_counted_by_orm(void) {
    PyObject *timing = nullptr;
    python.get_variable(timing_variable, nullptr, &timing);
    PyObject *subject = timing && timing != Py_None ? PyObject_GetAttr(timing, subject_name) : nullptr; /* always set */
    bool is_query = subject && PyUnicode_CheckExact(subject) && PyUnicode_CompareWithASCIIString(subject, "query") == 0;
    Py_XDECREF(subject);
    Py_XDECREF(timing);
    return is_query;
}

static PyObject *execute(const struct hook *hook, PyObject *cursor, void *a, void *b, void *c) {
    if (!is_recording || !is_in_profiled_interpreter() || is_counted_by_orm()) return hook->original(cursor, a, b, c);
    int64_t start_ns = read_clock(CLOCK_MONOTONIC);
    int64_t cpu_start_ns = hook->is_fetch ? read_clock(CLOCK_THREAD_CPUTIME_ID) : 0;
    PyObject *result = hook->original(cursor, a, b, c), *type, *error, *traceback;
    long long duration_ns = read_clock(CLOCK_MONOTONIC) - start_ns;
    int weight = hook->is_fetch ? 1 : weight_at(start_ns + duration_ns, duration_ns);
    if (!weight) return result;
    if (hook->is_fetch &&
        (duration_ns < MIN_FETCH_CPU_NS || read_clock(CLOCK_THREAD_CPUTIME_ID) - cpu_start_ns < MIN_FETCH_CPU_NS))
        return result;
    /* The handler of a timeout would otherwise run in the observer, and the slow query would not be counted. */
    if (result && PyErr_CheckSignals() < 0) Py_CLEAR(result);
    PyErr_Fetch(&type, &error, &traceback);
    if (type) PyErr_NormalizeException(&type, &error, &traceback);
    PyObject *none = PyObject_CallFunction(hook->observer, "OOLiO", cursor, first_argument(hook->flags, a, b),
                                           duration_ns, weight, error ? error : Py_None);
    Py_XDECREF(none);
    if (none || ignore_error()) {
        PyErr_Restore(type, error, traceback);
        return result;
    }
    /* An exception of the program has arrived while the observer ran. */
    Py_XDECREF(result);
    Py_XDECREF(type);
    Py_XDECREF(error);
    Py_XDECREF(traceback);
    return nullptr;
}

#define HOOK(index)                                                                                                    \
    static PyObject *execute_##index(PyObject *cursor, void *a, void *b, void *c) {                                    \
        return execute(&hooks[index], cursor, a, b, c);                                                                \
    }
HOOK(0)
HOOK(1)
HOOK(2)
HOOK(3)
HOOK(4)
HOOK(5)
HOOK(6)
HOOK(7)
HOOK(8)
static const method replacements[] = {execute_0, execute_1, execute_2, execute_3, execute_4,
                                      execute_5, execute_6, execute_7, execute_8};

bool observe_queries(PyObject *type, const char *name, PyObject *observer, PyObject *variable) {
    if (!is_recording) return true; /* the fallback runs instead */
    if (!subject_name && !(subject_name = PyUnicode_InternFromString("subject"))) return false;
    if (!timing_variable) timing_variable = Py_NewRef(variable);
    PyMethodDef *entry = PyType_GetSlot((PyTypeObject *)type, Py_tp_methods);
    while (entry && entry->ml_name && strcmp(entry->ml_name, name) != 0)
        entry++;
    if (!entry || !entry->ml_name) return false;
    for (size_t index = 0; index < hook_count; index++) /* a module that is imported again has the same table */
        if ((void (*)(void))entry->ml_meth == (void (*)(void))replacements[index]) return true;
    if (hook_count == sizeof hooks / sizeof *hooks) return false;
    struct hook *hook = &hooks[hook_count];
    *hook = (struct hook){nullptr, entry->ml_flags, strncmp(name, "fetch", strlen("fetch")) == 0, Py_NewRef(observer)};
    return replace_method(type, name, replacements[hook_count++], &hook->original);
}
