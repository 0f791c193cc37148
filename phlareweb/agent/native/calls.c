/* The type `Call`: one request or task. `calls.py` documents its methods. Everything here runs with the GIL.
 *
 * A request of a few milliseconds gets one sample or none, so samples alone give a noisy cost per call. Each thread
 * therefore has a meter, which reads its CPU clock when it enters and leaves a call. The metered time of a route is
 * divided only among the samples taken meanwhile. This is stratified sampling: it is unbiased wherever the meter
 * switches, even if calls interleave in an event loop, and exact if they do not.
 *
 * A running call has a slot in the log's header, where the uploader finds it even after the process was killed.
 *
 * Every call's CPU time is read from its threads' clocks. On requests of a millisecond, those system calls and the
 * Python hooks cost about three per cent. Measuring only some calls would save a third of that, but the CPU time of
 * rare routes and of slow calls would become an estimate.
 */
#include "calls.h"

#include "definitions.h"
#include "paths.h"

#include <structmember.h>

struct call {
    struct call_head head;
    PyObject *pairs, *outer_pairs, *state;
    PyObject *failure;   /* a serialized stack, or NULL */
    struct call *parent; /* or NULL */
    int64_t start_ns, nested_ns;
    pid_t process_id; /* a fork does not count its parent's calls */
    uint32_t slot;    /* its index in the header plus 1; 0 if it has none */
    int status;
    char has_ended, has_exception;
};

static PyObject *label_ids, *merge_labels, *encode_failure;
static uint64_t last_id;
static struct call *slot_owners[MAX_RUNNING_CALLS];
static uint32_t free_slots[MAX_RUNNING_CALLS], free_count, used_slots;

/* Returns a reference that is borrowed from the context, or NULL. */
static struct call *current_call(void) {
    PyObject *value = nullptr;
    python.get_variable(call_variable.key, nullptr, &value);
    Py_XDECREF(value);
    return value && Py_TYPE(value) == call_type ? (struct call *)value : nullptr;
}

static uint64_t id_of(const struct call *call) {
    return call ? call->head.identity.id : 0;
}

/* The next three need the lock. */

static void publish(const struct call *call) {
    if (!call->slot || !log_header) return;
    struct call_identity identity = log_call_labels(call->head.identity);
    struct call_slot *slot = &log_header->calls[call->slot - 1];
    slot->labels = identity.labels;
    slot->outer_labels = identity.outer_labels;
    slot->parent = id_of(call->parent);
    slot->start_ns = call->start_ns;
    slot->nested_ns = call->nested_ns;
    atomic_store_explicit(&slot->id, identity.id, memory_order_release);
    atomic_store_explicit(&log_header->call_slots, used_slots, memory_order_release);
}

static void free_slot(struct call *call) {
    if (!call->slot) return;
    if (log_header) atomic_store_explicit(&log_header->calls[call->slot - 1].id, 0, memory_order_release);
    slot_owners[call->slot - 1] = nullptr;
    free_slots[free_count++] = call->slot;
    call->slot = 0;
    calls_ended++;
}

void publish_running_calls(void) {
    for (struct call **owner = slot_owners; owner < slot_owners + used_slots; owner++) {
        if (*owner && (*owner)->process_id != process_id) free_slot(*owner);
        if (*owner) publish(*owner);
    }
}

static void take_slot(struct call *call) {
    log_lock();
    call->slot = free_count ? free_slots[--free_count] : used_slots < MAX_RUNNING_CALLS ? ++used_slots : 0;
    if (call->slot) {
        slot_owners[call->slot - 1] = call;
        calls_begun++;
        publish(call);
        begin_path(id_of(call));
    }
    log_unlock();
    end_doze(&sampling_thread);
    end_doze(&task_thread);
}

/* Setting a variable copies a part of the context, so it is avoided if the value is the same. */
static void set_current_call(struct call *call) {
    if (current_call() == call) return;
    PyObject *token = python.set_variable(call_variable.key, call ? (PyObject *)call : Py_None);
    if (token)
        Py_DECREF(token);
    else
        PyErr_Clear();
}

/* Charges the context and the thread to `call`, which may be NULL. */
static void switch_to(struct call *call) {
    struct thread *thread = register_this_thread(false);
    if (thread) {
        log_lock();
        atomic_store_explicit(&thread->meter.is_switching, true, memory_order_relaxed);
        switch_meter(thread, id_of(call));
        log_unlock();
    }
    set_current_call(call);
    if (thread) atomic_store_explicit(&thread->meter.is_switching, false, memory_order_release);
}

static bool nest_in(struct call *parent, struct call *call) {
    call->parent = (struct call *)Py_NewRef((PyObject *)parent);
    PyObject *merged = PyObject_CallFunctionObjArgs(merge_labels, parent->pairs, parent->outer_pairs, nullptr);
    if (!merged) return ignore_error();
    Py_DECREF(call->outer_pairs);
    call->outer_pairs = merged;
    return look_up_id(label_ids, merged, &call->head.identity.outer_labels);
}

PyObject *begin_call(PyObject *pairs) {
    struct call *call = (struct call *)PyType_GenericAlloc(call_type, 0), *parent = current_call();
    if (!call) return nullptr;
    call->pairs = Py_NewRef(pairs);
    call->outer_pairs = PyTuple_New(0);
    call->state = Py_NewRef(Py_None);
    call->process_id = process_id;
    call->head.identity.id = ++last_id;
    python.get_variable(labels_variable.key, nullptr, &call->head.block);
    Py_XDECREF(call->head.block);
    if ((id_of(parent) && !nest_in(parent, call)) || !look_up_id(label_ids, pairs, &call->head.identity.labels)) {
        Py_DECREF(call);
        return nullptr;
    }
    call->start_ns = read_clock(CLOCK_MONOTONIC);
    take_slot(call);
    switch_to(call);
    return (PyObject *)call;
}

static void replace(PyObject **field, PyObject *value) {
    PyObject *previous = *field;
    __atomic_store_n(field, value, __ATOMIC_RELEASE); /* the interpreter reads a member without the hook lock */
    Py_XDECREF(previous);
}

static PyObject *call_rename(struct call *call, PyObject *pairs) {
    HOLD_HOOK_LOCK;
    uint32_t labels;
    if (call->has_ended) return Py_NewRef(Py_None);
    if (!look_up_id(label_ids, pairs, &labels)) return nullptr;
    log_lock();
    call->head.identity.labels = labels;
    publish(call);
    log_unlock();
    replace(&call->pairs, Py_NewRef(pairs));
    return Py_NewRef(Py_None);
}

static PyObject *call_fail(struct call *call, PyObject *cause) {
    HOLD_HOOK_LOCK;
    if (call->has_exception || call->has_ended) return Py_NewRef(Py_None);
    PyObject *failure = PyObject_CallFunctionObjArgs(encode_failure, cause, nullptr);
    if (!failure) return ignore_error() ? Py_NewRef(Py_None) : nullptr;
    replace(&call->failure, failure);
    call->has_exception = !PyUnicode_Check(cause);
    return Py_NewRef(Py_None);
}

static PyObject *call_suspend(struct call *call, [[maybe_unused]] PyObject *arguments) {
    HOLD_HOOK_LOCK;
    if (current_call() == call) switch_to(call->parent);
    return Py_NewRef(Py_None);
}

static PyObject *call_resume(struct call *call, [[maybe_unused]] PyObject *arguments) {
    HOLD_HOOK_LOCK;
    if (!call->has_ended) switch_to(call);
    return Py_NewRef(Py_None);
}

static PyObject *call_run(struct call *call, PyObject *arguments, PyObject *keywords) {
    PyObject *function = PyTuple_GetItem(arguments, 0), *type, *error, *traceback;
    PyObject *rest = function ? PyTuple_GetSlice(arguments, 1, PY_SSIZE_T_MAX) : nullptr;
    if (!rest) return nullptr;
    struct call *previous = (struct call *)Py_XNewRef((PyObject *)current_call());
    struct thread *thread = this_thread();
    uint64_t previous_meter = thread && thread->meter.is_running ? thread->meter.call : 0;
    {
        HOLD_HOOK_LOCK;
        switch_to(call);
    }
    PyObject *result = PyObject_Call(function, rest, keywords);
    PyErr_Fetch(&type, &error, &traceback);
    /* A pool's thread may have a copy of the call's context, so `previous` does not tell which meter was running. */
    log_lock();
    if ((thread = this_thread())) {
        thread->meter.is_switching = true;
        switch_meter(thread, previous_meter);
        log_metered_time(thread); /* before another thread ends the call */
    }
    log_unlock();
    set_current_call(previous);
    if (thread) thread->meter.is_switching = false;
    Py_XDECREF((PyObject *)previous);
    Py_DECREF(rest);
    PyErr_Restore(type, error, traceback);
    return result;
}

static void log_call(struct call *call, struct thread *thread, int64_t duration_ns, int64_t cpu_ns) {
    struct call_identity identity = log_call_labels(call->head.identity);
    PyObject *failure = call->failure;
    struct event *event = log_bytes(EVENT_CALL, thread ? thread->tid : 0, failure ? PyBytes_AsString(failure) : nullptr,
                                    failure ? (size_t)PyBytes_Size(failure) : 0);
    if (!event) return;
    event->call = identity;
    event->labels = (uint32_t)call->status;
    event->value = duration_ns;
    event->count = cpu_ns;
    event->reference = (uint64_t)Py_MIN(call->nested_ns, duration_ns);
    event->detail = call->process_id != process_id;
}

static PyObject *call_end(struct call *call, [[maybe_unused]] PyObject *arguments) {
    HOLD_HOOK_LOCK;
    bool is_current = current_call() == call;
    if (!call->has_ended) {
        call->has_ended = true;
        int64_t duration_ns = read_clock(CLOCK_MONOTONIC) - call->start_ns, cpu_ns = 0;
        log_lock();
        if (call->parent && call->head.identity.labels) {
            call->parent->nested_ns += duration_ns;
            publish(call->parent);
        }
        struct thread *thread = this_thread();
        if (thread && thread->meter.call == id_of(call)) {
            switch_meter(thread, 0);
            cpu_ns = take_metered_time(thread);
        }
        end_path(id_of(call));
        log_call(call, thread, duration_ns, cpu_ns);
        free_slot(call);
        call->head.identity.id = 0;
        log_unlock();
    }
    /* Without a parent, the ended call stays in the context, where it has the same effect as no call. */
    if (is_current && id_of(call->parent)) switch_to(call->parent);
    /* Otherwise a task that starts its successor would build an endless chain. */
    if (is_current || !id_of(call->parent)) Py_CLEAR(call->parent);
    return Py_NewRef(Py_None);
}

static PyObject *call_discard(struct call *call, [[maybe_unused]] PyObject *reference) {
    HOLD_HOOK_LOCK;
    if (call->has_ended) return Py_NewRef(Py_None);
    log_lock();
    call->head.identity.labels = 0;
    log_unlock();
    replace(&call->pairs, PyTuple_New(0));
    replace(&call->state, Py_NewRef(Py_None));
    return call_end(call, nullptr);
}

static int call_traverse(struct call *call, visitproc visit, void *arg) {
    Py_VISIT(call->state);
    Py_VISIT(call->parent);
    return 0;
}

static int call_clear(struct call *call) {
    Py_CLEAR(call->state);
    Py_CLEAR(call->parent);
    return 0;
}

static void call_dealloc(struct call *call) {
    PyTypeObject *type = Py_TYPE((PyObject *)call);
    PyObject_GC_UnTrack(call);
    if (call->slot) { /* it was abandoned */
        log_lock();
        free_slot(call);
        log_unlock();
    }
    call_clear(call);
    Py_XDECREF(call->pairs);
    Py_XDECREF(call->outer_pairs);
    Py_XDECREF(call->failure);
    PyObject_GC_Del(call);
    Py_DECREF(type);
}

#define METHOD(name, flags) {#name, (PyCFunction)(void (*)(void))call_##name, flags, nullptr}
static PyMethodDef methods[] = {
    METHOD(rename, METH_O),
    METHOD(fail, METH_O),
    METHOD(suspend, METH_NOARGS),
    METHOD(resume, METH_NOARGS),
    METHOD(run, METH_VARARGS | METH_KEYWORDS),
    METHOD(end, METH_NOARGS),
    METHOD(discard, METH_O),
    {0},
};

#define MEMBER(name, type, flags) {#name, type, offsetof(struct call, name), flags, nullptr}
static PyMemberDef members[] = {
    /* T_OBJECT_EX is the only type of object that the interpreter reads on a fast path, and safely without a GIL. */
    MEMBER(pairs, T_OBJECT_EX, READONLY), MEMBER(outer_pairs, T_OBJECT_EX, READONLY),
    MEMBER(has_ended, T_BOOL, READONLY),  MEMBER(status, T_INT, 0),
    MEMBER(state, T_OBJECT_EX, 0),        {0},
};

bool calls_open(PyObject *ids, PyObject *merge, PyObject *encode) {
    PyType_Slot slots[] = {
        {Py_tp_methods, methods},  {Py_tp_members, members},      {Py_tp_traverse, call_traverse},
        {Py_tp_clear, call_clear}, {Py_tp_dealloc, call_dealloc}, {0},
    };
    unsigned flags = Py_TPFLAGS_HAVE_GC | Py_TPFLAGS_IMMUTABLETYPE | Py_TPFLAGS_DISALLOW_INSTANTIATION;
    PyType_Spec spec = {"phlareweb.agent._native.Call", sizeof(struct call), 0, flags, slots};
    label_ids = Py_NewRef(ids);
    merge_labels = Py_NewRef(merge);
    encode_failure = Py_NewRef(encode);
    return (call_type = (PyTypeObject *)PyType_FromSpec(&spec));
}
