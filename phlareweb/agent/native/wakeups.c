/* Observes `call_soon`, through which an event loop wakes every task and schedules every callback of a future. Trio has
 * `reschedule` instead.
 *
 * That is too frequent for a wrapper in Python. This stand-in adds no frame, and has the attributes of the original.
 *
 * `call_soon` is observed by a compiled replacement, not by `wrap`, because it runs for every wake-up.
 */
#include "wakeups.h"

#include "awaits.h"
#include "contexts.h"
#include "paths.h"

#include <dlfcn.h>
#include <structmember.h>

/* The stable ABI has these since Python 3.12. They are the same in Python 3.11. */
constexpr unsigned long HAVE_VECTORCALL = 1UL << 11;
constexpr size_t ARGUMENTS_OFFSET = (size_t)1 << (8 * sizeof(size_t) - 1);
typedef PyObject *(*vector_call)(PyObject *callable, PyObject *const *arguments, size_t flags, PyObject *names);

enum { MAX_ARGUMENTS = 16 };

struct observer {
    PyObject_HEAD
    vector_call call;
    PyObject *original, *weak_references;
};

static struct {
    vector_call call;
    PyObject *(*new_method)(PyObject *function, PyObject *self);
    PyObject *(*copy_context)(void);
} cpython;

static PyTypeObject *observer_type;
static PyObject *context_names;                /* the tuple ("context",) */
static PyObject *next_step_name;               /* an attribute of a Trio task */
static THREAD_LOCAL PyObject *exiting_context; /* of the Trio task whose end is being reported, or NULL */

/* The loop would copy the current context itself. Its address must be known before another thread can run it. */
static PyObject *call_in_new_context(PyObject *original, PyObject *const *arguments, size_t count) {
    PyObject *all[MAX_ARGUMENTS + 1], *context = cpython.copy_context();
    if (!context) return nullptr;
    memcpy(all, arguments, count * sizeof *all);
    all[count] = context;
    wake_new_context(context);
    PyObject *result = cpython.call(original, all, count, context_names);
    Py_DECREF(context);
    return result;
}

struct lease {
    uintptr_t context;
    uint64_t number;
};

/* The callback of a weak reference to a handle. `self` is a `bytes` object with the lease. */
static PyObject *end_lease(PyObject *self, PyObject *reference) {
    struct lease lease;
    memcpy(&lease, PyBytes_AsString(self), sizeof lease);
    expire_lease(lease.context, lease.number);
    Py_DECREF(reference); /* see `end_lease_with` */
    return Py_NewRef(Py_None);
}

/* A loop drops a callback's handle as soon as that has run. The weak reference is owned by its own callback. */
static void end_lease_with(PyObject *handle, struct lease lease) {
    static PyMethodDef definition = {"end_lease", end_lease, METH_O, nullptr};
    PyObject *self = PyBytes_FromStringAndSize((const char *)&lease, sizeof lease);
    PyObject *callback = self ? PyCFunction_New(&definition, self) : nullptr;
    if (!callback || !PyWeakref_NewRef(handle, callback)) PyErr_Clear();
    Py_XDECREF(callback);
    Py_XDECREF(self);
}

static int find_task(PyObject *object, [[maybe_unused]] void *argument) {
    return is_asyncio_task(object);
}

/* Returns whether a callback is bound to a task, as its steps are. */
static bool is_task_step(PyObject *callback) {
    traverseproc traverse = (traverseproc)PyType_GetSlot(Py_TYPE(callback), Py_tp_traverse);
    return traverse && !PyType_Check(callback) && traverse(callback, find_task, nullptr);
}

/* A loop that instruments its callbacks schedules a function of its own, and passes the step as an argument. */
static bool has_task_step(PyObject *const *objects, size_t count) {
    for (size_t index = 0; index < count; index++)
        if (PyCallable_Check(objects[index]) && is_task_step(objects[index])) return true;
    return false;
}

/* The context of a future's done callback usually has no other owner. It ends with the callback, and needs no lease. */
static bool is_owned_by_future(PyObject *context, PyObject *argument) {
    return Py_REFCNT(context) == 1 && python.task_type &&
           PyObject_TypeCheck(argument, (PyTypeObject *)PyType_GetSlot(python.task_type, Py_tp_base));
}

static bool has_only_context(PyObject *names) {
    if (PyTuple_Size(names) != 1) return false;
    PyObject *name = PyTuple_GetItem(names, 0);
    return name == PyTuple_GetItem(context_names, 0) || PyUnicode_CompareWithASCIIString(name, "context") == 0;
}

/* The arguments are the loop, the callback and its own arguments. A future passes itself. */
static PyObject *call_soon(PyObject *self, PyObject *const *arguments, size_t flags, PyObject *names) {
    PyObject *original = ((struct observer *)self)->original;
    size_t count = flags & ~ARGUMENTS_OFFSET;
    struct lease lease = {};
    if (is_recording && count > 1 && (!names || has_only_context(names)) && is_in_profiled_interpreter()) {
        PyObject *context = names ? arguments[count] : Py_None;
        if (Py_TYPE(context) == python.context_type) {
            share_variables(context);
            bool is_join = count == 3 && is_asyncio_task(arguments[2]);
            if ((count == 3 && is_owned_by_future(context, arguments[2])) || has_task_step(arguments + 1, count - 1))
                wake_context(context, is_join);
            else
                lease = (struct lease){(uintptr_t)context, wake_callback(context, is_join)};
        } else if (context == Py_None && count <= MAX_ARGUMENTS && has_waking_trail()) {
            return call_in_new_context(original, arguments, count);
        }
    }
    PyObject *handle = cpython.call(original, arguments, flags, names);
    if (handle && lease.number) end_lease_with(handle, lease);
    return handle;
}

/* Returns the context of the Trio task that is the argument at `position`, or NULL. */
static PyObject *context_of_trio_task(PyObject *const *arguments, size_t flags, size_t position) {
    if (!is_recording || (flags & ~ARGUMENTS_OFFSET) <= position || !is_in_profiled_interpreter()) return nullptr;
    PyObject *context = stored_attribute(arguments[position], PyTuple_GetItem(context_names, 0));
    return context && Py_TYPE(context) == python.context_type ? context : nullptr;
}

static PyObject *reschedule(PyObject *self, PyObject *const *arguments, size_t flags, PyObject *names) {
    PyObject *context = context_of_trio_task(arguments, flags, 1);
    if (context && exiting_context)
        wake_context_after(context, exiting_context);
    else if (context)
        wake_context(context, false);
    return cpython.call(((struct observer *)self)->original, arguments, flags, names);
}

static PyObject *task_exited(PyObject *self, PyObject *const *arguments, size_t flags, PyObject *names) {
    PyObject *context = Py_XNewRef(context_of_trio_task(arguments, flags, 1));
    exiting_context = context;
    PyObject *result = cpython.call(((struct observer *)self)->original, arguments, flags, names);
    exiting_context = nullptr;
    Py_XDECREF(context);
    return result;
}

/* A task that is already scheduled is cancelled without a wake-up, but still ends because of its canceller. Trio stores
 * how it will resume a task only while that is scheduled. */
static PyObject *deliver_cancel(PyObject *self, PyObject *const *arguments, size_t flags, PyObject *names) {
    PyObject *context = context_of_trio_task(arguments, flags, 0);
    PyObject *next_step = context ? stored_attribute(arguments[0], next_step_name) : nullptr;
    if (next_step && next_step != Py_None) wake_context(context, false);
    return cpython.call(((struct observer *)self)->original, arguments, flags, names);
}

static PyObject *bind(PyObject *self, PyObject *instance, [[maybe_unused]] PyObject *type) {
    return instance && instance != Py_None ? cpython.new_method(self, instance) : Py_NewRef(self);
}

/* Like a function, it is copied as itself and pickled by its name. */
static PyObject *reduce(PyObject *self, [[maybe_unused]] PyObject *protocol) {
    return PyObject_GetAttrString(self, "__qualname__");
}

static PyObject *get_attribute(PyObject *self, PyObject *name) {
    bool is_own = PyUnicode_Check(name) && (PyUnicode_CompareWithASCIIString(name, "__get__") == 0 ||
                                            PyUnicode_CompareWithASCIIString(name, "__reduce_ex__") == 0);
    return is_own ? PyObject_GenericGetAttr(self, name) : PyObject_GetAttr(((struct observer *)self)->original, name);
}

static int set_attribute(PyObject *self, PyObject *name, PyObject *value) {
    return PyObject_SetAttr(((struct observer *)self)->original, name, value);
}

static PyObject *represent(PyObject *self) {
    return PyObject_Repr(((struct observer *)self)->original);
}

/* The program may replace the loop's method, and drop this one. */
static void dealloc(PyObject *self) {
    PyObject_ClearWeakRefs(self);
    Py_DECREF(((struct observer *)self)->original);
    PyObject_Free(self);
    Py_DECREF(observer_type);
}

static bool create_type(void) {
    static PyMemberDef members[] = {
        {"__vectorcalloffset__", T_PYSSIZET, offsetof(struct observer, call), READONLY, nullptr},
        {"__weaklistoffset__", T_PYSSIZET, offsetof(struct observer, weak_references), READONLY, nullptr},
        {0},
    };
    static PyMethodDef methods[] = {{"__reduce_ex__", reduce, METH_O, nullptr}, {0}};
    void *call_with_tuple = dlsym(RTLD_DEFAULT, "PyVectorcall_Call");
    bool is_found = call_with_tuple && (cpython.call = dlsym(RTLD_DEFAULT, "PyObject_Vectorcall")) &&
                    (cpython.new_method = dlsym(RTLD_DEFAULT, "PyMethod_New")) &&
                    (cpython.copy_context = dlsym(RTLD_DEFAULT, "PyContext_CopyCurrent"));
    if (!is_found) return PyErr_Format(PyExc_OSError, "this build of Python lacks the vectorcall API");
    PyType_Slot slots[] = {
        {Py_tp_members, members},        {Py_tp_methods, methods}, {Py_tp_dealloc, dealloc},
        {Py_tp_call, call_with_tuple},   {Py_tp_descr_get, bind},  {Py_tp_getattro, get_attribute},
        {Py_tp_setattro, set_attribute}, {Py_tp_repr, represent},  {0},
    };
    unsigned flags =
        HAVE_VECTORCALL | Py_TPFLAGS_METHOD_DESCRIPTOR | Py_TPFLAGS_IMMUTABLETYPE | Py_TPFLAGS_DISALLOW_INSTANTIATION;
    PyType_Spec spec = {"phlareweb.agent._native.WakeupObserver", sizeof(struct observer), 0, flags, slots};
    return (context_names = Py_BuildValue("(N)", PyUnicode_InternFromString("context"))) &&
           (next_step_name = PyUnicode_InternFromString("_next_send_fn")) &&
           (observer_type = (PyTypeObject *)PyType_FromSpec(&spec));
}

static vector_call observer_named(const char *name) {
    if (strcmp(name, "reschedule") == 0) return reschedule;
    if (strcmp(name, "_attempt_delivery_of_any_pending_cancel") == 0) return deliver_cancel;
    return strcmp(name, "task_exited") == 0 ? task_exited : call_soon;
}

PyObject *observe_wakeups(PyObject *method, const char *name) {
    if (!observer_type && !create_type()) return nullptr;
    struct observer *observer = (struct observer *)PyType_GenericAlloc(observer_type, 0);
    if (!observer) return nullptr;
    observer->call = observer_named(name);
    observer->original = Py_NewRef(method);
    return (PyObject *)observer;
}
