/* Samples the exceptions that `sys.monitoring` reports. */
#include "exceptions.h"

#include "budget.h"
#include "counted.h"
#include "stacks.h"

enum { FREE_EXCEPTIONS = 4, CLASS_BITS = 8 };

constexpr int TRACEBACK_NEXT = OBJECT_HEADER; /* the offset of `tb_next` in all supported versions */

/* With the few samples of a budgeted process, a frequent class would hide a rare one, so each is counted separately. */
static struct budget *budget_of(PyObject *exception) {
    static struct budget budgets[1 << CLASS_BITS];
    struct budget *budget = &budgets[is_budgeted ? hash_bits((uintptr_t)Py_TYPE(exception), CLASS_BITS) : 0];
    budget->free = FREE_EXCEPTIONS;
    return budget;
}

/* `sys.monitoring` reports an exception again in each frame that it passes through. */
static bool is_raised_here(PyObject *exception) {
    PyObject *traceback = PyException_GetTraceback(exception);
    bool is_innermost = traceback && PyTraceBack_Check(traceback) && !word_at(traceback, TRACEBACK_NEXT);
    Py_XDECREF(traceback);
    return is_innermost;
}

void record_exception(PyObject *exception) {
    if (!is_recording || !is_raised_here(exception)) return;
    HOLD_HOOK_LOCK;
    double weight = sample_weight(budget_of(exception), 0);
    if (!weight) return;
    PyObject *module = PyObject_GetAttrString((PyObject *)Py_TYPE(exception), "__module__");
    PyObject *name = module ? PyType_GetName(Py_TYPE(exception)) : nullptr;
    /* "%S" would run the program's pending signal handlers, whose exceptions the caller discards. */
    PyObject *text =
        name ? PyUnicode_FromFormat("%V.%U", PyUnicode_Check(module) ? module : nullptr, "<unknown>", name) : nullptr;
    if (text) {
        log_lock();
        begin_peeking(READ_DIRECTLY);
        if (log_string(EVENT_NAME, (uintptr_t)text)) log_weighted(EVENT_EXCEPTION, 0, weight);
        log_unlock();
    }
    Py_XDECREF(text);
    Py_XDECREF(name);
    Py_XDECREF(module);
}
