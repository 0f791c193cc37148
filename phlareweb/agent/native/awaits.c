/* Follows the chain of what a suspended task awaits. It creates no object, frees none and runs no Python code. */
#include "awaits.h"

static struct {
    PyObject *cr_running, *gi_running, *cr_await, *ag_await, *gi_yieldfrom, *gr_frame, *parent, *__name__;
} names;

bool awaits_open(void) {
#define INTERN(field) (names.field || (names.field = PyUnicode_InternFromString(#field)))
    return INTERN(cr_running) && INTERN(gi_running) && INTERN(cr_await) && INTERN(ag_await) && INTERN(gi_yieldfrom) &&
           INTERN(gr_frame) && INTERN(parent) && INTERN(__name__);
}

void visit_referents(PyObject *object, visitproc visit, void *argument) {
    traverseproc traverse = (traverseproc)PyType_GetSlot(Py_TYPE(object), Py_tp_traverse);
    if (traverse) traverse(object, visit, argument);
}

bool has_type_name(PyObject *object, const char *name) {
    return strcmp((const char *)word_at(Py_TYPE(object), TYPE_NAME), name) == 0;
}

PyObject *borrowed(PyObject *value) {
    if (value)
        Py_DECREF(value);
    else
        PyErr_Clear();
    return value == Py_None ? nullptr : value;
}

PyObject *attribute(PyObject *object, PyObject *name) {
    return borrowed(PyObject_GenericGetAttr(object, name));
}

PyObject *stored_attribute(PyObject *object, PyObject *name) {
    PyObject *of_class = python.look_up_in_type(Py_TYPE(object), name);
    bool is_computed =
        of_class && Py_TYPE(of_class) != &PyMemberDescr_Type && PyType_GetSlot(Py_TYPE(of_class), Py_tp_descr_get);
    return is_computed ? nullptr : attribute(object, name);
}

/* Returns the attribute with the object that a generator or coroutine waits for; NULL for other types. */
static PyObject *awaited_attribute(PyObject *object) {
    if (Py_TYPE(object) == python.coroutine_type) return names.cr_await;
    if (Py_TYPE(object) == python.async_generator_type) return names.ag_await;
    return Py_TYPE(object) == python.generator_type ? names.gi_yieldfrom : nullptr;
}

/* Stores `object` if it has a frame, or else the generator or coroutine for which CPython has created it. */
static int find_generator(PyObject *object, void *found) {
    static const char *const wrappers[] = {
        "async_generator_asend",
        "async_generator_athrow",
        "coroutine_wrapper",
        "anext_awaitable",
    };
    if (awaited_attribute(object)) *(PyObject **)found = object;
    for (size_t index = 0; !*(PyObject **)found && index < sizeof wrappers / sizeof *wrappers; index++)
        if (has_type_name(object, wrappers[index])) visit_referents(object, find_generator, found);
    return *(PyObject **)found != nullptr;
}

/* Stores an attribute of an object if it is a generator that awaits something. */
static int find_awaiting_generator(PyObject *value, void *found) {
    PyObject *generator = nullptr;
    if (find_generator(value, &generator) && attribute(generator, awaited_attribute(generator)))
        *(PyObject **)found = generator;
    return *(PyObject **)found != nullptr;
}

static int search_attribute(PyObject *value, void *found) {
    if (!PyDict_CheckExact(value)) return find_awaiting_generator(value, found);
    visit_referents(value, find_awaiting_generator, found); /* the object's `__dict__` */
    return *(PyObject **)found != nullptr;
}

PyObject *generator_in(PyObject *awaitable) {
    PyObject *generator = nullptr;
    if (!find_generator(awaitable, &generator)) visit_referents(awaitable, search_attribute, &generator);
    return generator;
}

/* `ag_running` is also true while an asynchronous generator awaits. */
bool is_executing(PyObject *generator) {
    if (Py_TYPE(generator) == python.async_generator_type) return false;
    return attribute(generator, Py_TYPE(generator) == python.coroutine_type ? names.cr_running : names.gi_running) ==
           Py_True;
}

/* Stores the frame object of a suspended greenlet other than the main one. Of several, the last one stays. */
static int find_greenlet_frame(PyObject *value, void *found) {
    if (!has_type_name(value, "greenlet.greenlet") || !attribute(value, names.parent)) return 0;
    PyObject *frame = attribute(value, names.gr_frame);
    if (frame && Py_TYPE(frame) == python.frame_type) *(PyObject **)found = frame;
    return 0;
}

/* A plain generator may pass on what another coroutine yields, without `yield from`. greenback's does, and also runs
 * that coroutine in a greenlet, so that synchronous code can wait. Either is in its local variables. */
static PyObject *find_stepped_generator(PyObject *generator, uintptr_t *greenlet_frame) {
    PyObject *stepped = nullptr, *frame = nullptr;
    if (Py_TYPE(generator) != python.generator_type) return nullptr;
    visit_referents(generator, find_awaiting_generator, &stepped);
    if (!stepped) visit_referents(generator, find_greenlet_frame, &frame);
    if (frame) *greenlet_frame = word_at(frame, FRAME_OBJECT_FRAME);
    return stepped;
}

int find_awaiting_frames(PyObject *generator, const char **frames, int max_frames, uintptr_t *greenlet_frame) {
    int depth = 0;
    while (generator && depth < max_frames) {
        PyObject *awaited = attribute(generator, awaited_attribute(generator));
        if (!awaited) { /* a stepped generator awaits something, so the loop makes progress */
            generator = find_stepped_generator(generator, greenlet_frame);
            continue;
        }
        frames[depth++] = (const char *)generator + layout.generator_frame;
        generator = nullptr;
        find_generator(awaited, &generator);
    }
    return depth;
}

struct block_search {
    PyObject **managers;
    int count, max_count;
    bool follows_exit; /* the previous value was a function called `__aexit__` */
};

/* Before Python 3.14, a block leaves a bound method on its frame's stack. Later it leaves the method's two parts. */
static int find_block(PyObject *value, void *argument) {
    struct block_search *search = argument;
    if (search->follows_exit && search->count < search->max_count) search->managers[search->count++] = value;
    search->follows_exit = false;
    if (PyType_HasFeature(Py_TYPE(value), Py_TPFLAGS_HEAPTYPE)) return 0;
    if (has_type_name(value, "function")) {
        search->follows_exit = PyUnicode_CompareWithASCIIString(attribute(value, names.__name__), "__aexit__") == 0;
    } else if (has_type_name(value, "method")) {
        visit_referents(value, find_block, search);
        search->follows_exit = false;
    }
    return 0;
}

int find_async_blocks(const char *frame, PyObject **managers, int max_count) {
    struct block_search search = {managers, 0, max_count, false};
    visit_referents((PyObject *)(frame - layout.generator_frame), find_block, &search);
    return search.count;
}
