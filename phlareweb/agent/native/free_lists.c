/* Disables CPython's free lists, so that the allocator's hooks see where each object is created and freed.
 *
 * CPython reuses freed dicts, lists, tuples and floats without calling its allocator. A line that leaks such objects
 * takes those that another line has just freed. That other line must then allocate new ones, and would be blamed.
 *
 * The lists are in the interpreter's state, at offsets that depend on the platform and the patch release. Each list's
 * length is therefore found by experiment, as the only number that follows the creation and release of its objects.
 *
 * We rejected following sampled blocks through the lists, because floats and the keys of dicts enter them without any
 * hook. Disabling them only while the heap grows would blame the wrong line for a full cache. Cheaper hooks would not
 * remove the cost, most of which is the work of CPython's own allocator.
 */
#include "free_lists.h"

#include "interpreter.h"

#include <dlfcn.h>

enum { PYTHON_3_12 = 0x030C0000, PYTHON_3_13 = 0x030D0000, PYTHON_3_14 = 0x030E0000 };

constexpr int DICT_KEYS = OBJECT_HEADER + 16; /* an offset */

enum { MAX_INTERPRETER_SIZE = 512 << 10, WINDOW_SIZE = 16 << 10, WINDOW_LENGTH = WINDOW_SIZE / sizeof(int32_t) };

enum { MAX_TUPLE_SIZE = 20, MAX_LENGTH = 2000, ARRAY_LENGTH = 80, MAX_LISTS = 32 };

/* The experiment releases this many objects, then that many more, and then creates some. */
enum { FIRST_RELEASED = 3, THEN_RELEASED = 4, RECREATED = 5 };

/* CPython adds nothing to a list that seems full, and takes from a linked list only what it really has. */
enum { SEEMS_FULL = 1 << 16 };

/* Since Python 3.13, the length that CPython itself sets to disable a list when the interpreter ends. */
enum { FINALIZED = -1 };

/* The kinds up to MAX_TUPLE_SIZE are the tuples of that size. */
enum kind { KIND_FLOAT = MAX_TUPLE_SIZE + 1, KIND_INT, KIND_METHOD, KIND_LIST, KIND_DICT, KIND_DICT_KEYS };

/* Before Python 3.13, the lists that are arrays cannot be disabled. They are emptied after each addition instead. */
struct array {
    int32_t *length;
    void **items;
};

static struct {
    PyThreadState *(*current_thread)(void);
    int (*begin_trashcan)(PyThreadState *, PyObject *);
    void (*end_trashcan)(PyThreadState *);
    PyObject *(*new_method)(PyObject *function, PyObject *self);
    destructor dealloc_list, dealloc_dict;
} cpython;

static int32_t zero;
int32_t *free_dict_key_count = &zero;
static struct array lists, dicts, dict_keys;
static int32_t *lengths[MAX_LISTS]; /* by kind; NULL if the list has not been found */
static PyObject *probes[MAX_LENGTH];
static int probe_count;

static PyObject *new_object(enum kind kind) {
    switch (kind) {
    case KIND_FLOAT:
        return PyFloat_FromDouble(0.5);
    case KIND_INT:
        return PyLong_FromLong(1 << 20); /* not one of the shared small integers */
    case KIND_METHOD:
        return cpython.new_method(Py_None, Py_None);
    case KIND_LIST:
        return PyList_New(0);
    case KIND_DICT:
        return PyDict_New();
    case KIND_DICT_KEYS: {
        PyObject *dict = PyDict_New();
        if (dict && PyDict_SetItemString(dict, "k", Py_None) != 0) Py_CLEAR(dict);
        return dict;
    }
    default:
        return PyTuple_New(kind);
    }
}

static bool create_probes(enum kind kind, int count) {
    for (; count; count--, probe_count++)
        if (probe_count == MAX_LENGTH || !(probes[probe_count] = new_object(kind))) return false;
    return true;
}

static void release_probes(int count) {
    for (; count; count--)
        Py_DecRef(probes[--probe_count]);
}

/* Returns the length of a kind's list if it is in the window that begins at `start`, or else NULL. */
static int32_t *find_length_in(int32_t *start, enum kind kind) {
    static uint32_t seen[4][WINDOW_LENGTH];
    /* Creating the objects first makes room for them in a list that is full. */
    bool is_read =
        create_probes(kind, FIRST_RELEASED + THEN_RELEASED) && read_memory((uintptr_t)start, seen[0], WINDOW_SIZE);
    if (is_read) {
        release_probes(FIRST_RELEASED);
        memcpy(seen[1], start, WINDOW_SIZE);
        release_probes(THEN_RELEASED);
        memcpy(seen[2], start, WINDOW_SIZE);
        is_read = create_probes(kind, RECREATED);
        memcpy(seen[3], start, WINDOW_SIZE);
    }
    release_probes(probe_count);
    int32_t *found = nullptr;
    for (int index = 0; is_read && index < WINDOW_LENGTH; index++) {
        bool follows = seen[0][index] <= MAX_LENGTH && seen[1][index] == seen[0][index] + FIRST_RELEASED &&
                       seen[2][index] == seen[1][index] + THEN_RELEASED && seen[3][index] == seen[2][index] - RECREATED;
        if (!follows || start + index == lengths[KIND_DICT]) continue; /* a probe for keys is also a dict */
        if (found) return nullptr;
        found = start + index;
    }
    return found;
}

static int32_t *find_length(enum kind kind) {
    /* The list of floats is found first, and the others follow it closely. */
    char *interpreter = (char *)profiled_interpreter;
    char *start = lengths[KIND_FLOAT] ? (char *)lengths[KIND_FLOAT] : interpreter;
    for (; !lengths[kind] && start < interpreter + MAX_INTERPRETER_SIZE; start += WINDOW_SIZE)
        lengths[kind] = find_length_in((int32_t *)start, kind);
    return lengths[kind];
}

/* Another interpreter has its own lists, and may run at the same time. */
static bool may_drain(PyThreadState *state) {
    return state && word_at(state, THREAD_INTERPRETER) == (uintptr_t)profiled_interpreter;
}

void drain_dict_keys(void) {
    if (!may_drain(cpython.current_thread())) return;
    while (*dict_keys.length > 0)
        PyObject_Free(dict_keys.items[--*dict_keys.length]);
}

/* The trashcan bounds the recursion for nested containers. The original uses it only if it is the type's own slot. */
static inline void dealloc_and_drain(PyObject *object, destructor hook, destructor original, struct array array) {
    PyThreadState *state = cpython.current_thread();
    bool uses_trashcan = state && word_at(Py_TYPE(object), TYPE_DEALLOC) == (uintptr_t)hook;
    if (uses_trashcan) {
        PyObject_GC_UnTrack(object);
        if (cpython.begin_trashcan(state, object)) return;
    }
    original(object);
    if (may_drain(state))
        while (*array.length > 0)
            PyObject_GC_Del(array.items[--*array.length]);
    if (uses_trashcan) cpython.end_trashcan(state);
}

static void dealloc_list(PyObject *list) {
    dealloc_and_drain(list, dealloc_list, cpython.dealloc_list, lists);
}

static void dealloc_dict(PyObject *dict) {
    dealloc_and_drain(dict, dealloc_dict, cpython.dealloc_dict, dicts);
}

/* The items end `gap` bytes before the length. That is verified with an object, which must become the last item. */
static bool find_array(struct array *array, enum kind kind, size_t gap) {
    int32_t *length = find_length(kind);
    if (!length || !create_probes(kind, 1)) return false;
    void **items = (void **)((char *)length - gap) - ARRAY_LENGTH;
    uintptr_t block = kind == KIND_DICT_KEYS ? word_at(probes[0], DICT_KEYS) : (uintptr_t)probes[0];
    release_probes(1);
    if (*length < 1 || *length > ARRAY_LENGTH || word_at(&items[*length - 1], 0) != block) return false;
    *array = (struct array){length, items};
    return true;
}

static bool hook_dealloc(PyTypeObject *type, destructor hook, destructor *original) {
    *original = (destructor)PyType_GetSlot(type, Py_tp_dealloc);
    return word_at(type, TYPE_DEALLOC) == (uintptr_t)*original &&
           write_memory((char *)type + TYPE_DEALLOC, &hook, sizeof hook);
}

static bool drain_arrays(void) {
    /* Python 3.12 has both arrays of dicts before both lengths. */
    size_t dict_gap = Py_Version < PYTHON_3_12 ? 0 : ARRAY_LENGTH * sizeof(void *);
    size_t keys_gap = Py_Version < PYTHON_3_12 ? 0 : sizeof(int32_t);
    bool is_found = (cpython.current_thread = dlsym(RTLD_DEFAULT, "_PyThreadState_UncheckedGet")) &&
                    (cpython.begin_trashcan = dlsym(RTLD_DEFAULT, "_PyTrash_begin")) &&
                    (cpython.end_trashcan = dlsym(RTLD_DEFAULT, "_PyTrash_end")) &&
                    may_drain(cpython.current_thread()) && find_array(&lists, KIND_LIST, 0) &&
                    find_array(&dicts, KIND_DICT, dict_gap) && find_array(&dict_keys, KIND_DICT_KEYS, keys_gap);
    if (!is_found) return false;
    free_dict_key_count = dict_keys.length;
    return hook_dealloc(&PyList_Type, dealloc_list, &cpython.dealloc_list) &&
           hook_dealloc(&PyDict_Type, dealloc_dict, &cpython.dealloc_dict);
}

static bool finalize_list(enum kind kind) {
    int32_t *length = find_length(kind);
    if (!length) return false;
    bool is_empty = create_probes(kind, *length) && *length == 0;
    if (is_empty && Py_Version < PYTHON_3_14) *length = FINALIZED;
    if (is_empty && Py_Version >= PYTHON_3_14) *(Py_ssize_t *)length = FINALIZED;
    release_probes(probe_count);
    return is_empty;
}

static bool disable_before_3_14(void) {
    bool is_complete = find_length(KIND_FLOAT);
    /* These versions never take a tuple of MAX_TUPLE_SIZE from its list. */
    for (int size = 1; is_complete && size < MAX_TUPLE_SIZE; size++)
        is_complete = find_length(size);
    keep_free_lists_disabled();
    if (!is_complete) return false;
    if (Py_Version < PYTHON_3_13) return drain_arrays();
    return finalize_list(KIND_LIST) && finalize_list(KIND_DICT) && finalize_list(KIND_DICT_KEYS);
}

static bool disable_since_3_14(void) {
    bool is_complete = (cpython.new_method = dlsym(RTLD_DEFAULT, "PyMethod_New"));
    for (int kind = KIND_FLOAT; is_complete && kind <= KIND_DICT_KEYS; kind++)
        is_complete = finalize_list(kind);
    for (int size = 1; is_complete && size <= MAX_TUPLE_SIZE; size++)
        is_complete = finalize_list(size);
    return is_complete;
}

bool disable_free_lists(void) {
    static bool has_tried, is_complete;
    /* Only the main interpreter's state is never freed. */
    if (has_tried || PyInterpreterState_GetID(profiled_interpreter) != 0) return is_complete;
    has_tried = true;
    bool was_collecting = PyGC_Disable(); /* a collection would run other code during the experiments */
    is_complete = Py_Version < PYTHON_3_14 ? disable_before_3_14() : disable_since_3_14();
    release_probes(probe_count);
    PyErr_Clear();
    if (was_collecting) PyGC_Enable();
    return is_complete;
}

/* Before Python 3.14, a full collection sets the lengths of the linked lists to zero. */
void keep_free_lists_disabled(void) {
    if (!lengths[KIND_FLOAT] || Py_Version >= PYTHON_3_14) return;
    for (int kind = 1; kind <= KIND_FLOAT; kind++)
        if (lengths[kind] && *lengths[kind] >= 0 && *lengths[kind] < SEEMS_FULL) *lengths[kind] += SEEMS_FULL;
}
