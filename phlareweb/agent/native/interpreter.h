#pragma once

#include "exclusion.h"

/* Byte offsets in CPython's structures. The first group is in the order of `layout.Layout`. */
extern struct layout {
    int thread_frame, cframe_frame, thread_status, thread_context, thread_native_id, thread_executor;
    int frame_code, frame_previous, frame_instruction, frame_owner, frame_bytecode_index;
    int code_first_line, code_first_traceable, code_instructions, code_bytecodes, ascii_data, unicode_data;

    int frame_locals, generator_frame; /* measured by `measure_layout` */
} layout;

/* Offsets that are the same in all supported versions. Those in objects count from the end of the object's header,
 * which is larger on free-threaded Python. */
constexpr int OBJECT_TYPE = offsetof(PyObject, ob_type);
constexpr int OBJECT_HEADER = sizeof(PyObject);
constexpr int OBJECT_SIZE = OBJECT_HEADER;
constexpr int BYTES_DATA = OBJECT_HEADER + 16;
constexpr int FRAME_OBJECT_FRAME = OBJECT_HEADER + 8;
constexpr int TYPE_NAME = OBJECT_HEADER + 8;
constexpr int TYPE_BASIC_SIZE = OBJECT_HEADER + 16;
constexpr int TYPE_DEALLOC = OBJECT_HEADER + 32;
constexpr int CONTEXT_PREVIOUS = OBJECT_HEADER;
constexpr int CONTEXT_VARIABLES = OBJECT_HEADER + 8;
constexpr int CONTEXT_IS_ENTERED = OBJECT_HEADER + 24;
constexpr int HAMT_ROOT = OBJECT_HEADER;
constexpr int ARRAY_NODE_ITEMS = OBJECT_HEADER;
constexpr int BITMAP_NODE_BITMAP = OBJECT_HEADER + 8;
constexpr int BITMAP_NODE_ITEMS = OBJECT_HEADER + 16;
constexpr int THREAD_NEXT = 8;
constexpr int THREAD_INTERPRETER = 16;

enum { MAX_FRAME_LOCALS = 96 };

enum frame_owner { OWNED_BY_GENERATOR = 1, OWNED_BY_INTERPRETER = 3 };

/* What CPython exports outside the stable ABI. */
extern struct python_api {
    PyTypeObject *code_type, *frame_type, *context_type, *generator_type, *coroutine_type, *async_generator_type;
    PyTypeObject *task_type, *python_task_type; /* asyncio's two implementations; NULL until tasks are watched */
    PyObject *(*look_up_in_type)(PyTypeObject *type, PyObject *name);
    int (*get_variable)(PyObject *variable, PyObject *fallback, PyObject **value);
    PyObject *(*set_variable)(PyObject *variable, PyObject *value);
    int (*next_in_set)(PyObject *set, Py_ssize_t *position, PyObject **item, Py_hash_t *hash);
    PyThreadState *(*first_thread)(PyInterpreterState *);
    void (*delete_current_thread)(void);
} python;

extern struct variable {
    PyObject *key;
    uint32_t hash;
} labels_variable, span_variable, call_variable, link_variable;

extern uintptr_t bitmap_node_type; /* the usual node in the trie of a context's variables */
extern PyInterpreterState *profiled_interpreter;
extern _Atomic(PyThreadState *) collecting_state; /* of the thread that runs the garbage collector */

static inline uintptr_t word_at(const void *structure, int offset) {
    uintptr_t word;
    memcpy(&word, (const char *)structure + offset, sizeof word);
    return word;
}

static inline int32_t int_at(const void *structure, int offset) {
    int32_t value;
    memcpy(&value, (const char *)structure + offset, sizeof value);
    return value;
}

/* A frame's references are tagged since Python 3.14. */
static inline uintptr_t reference_at(const void *frame, int offset) {
    return word_at(frame, offset) & ~(uintptr_t)3;
}

/* The following need the GIL. */
bool interpreter_open(const struct layout *offsets, PyObject *labels, PyObject *span, PyObject *call, PyObject *link);
bool measure_layout(PyObject *generator, PyObject *first_argument, PyObject *frame); /* of the running generator */

/* Another interpreter has its own GIL and objects. */
static inline bool is_in_profiled_interpreter(void) {
    return PyInterpreterState_Get() == profiled_interpreter;
}

static inline bool is_asyncio_task(PyObject *object) {
    return (python.task_type && PyObject_TypeCheck(object, python.task_type)) ||
           (python.python_task_type && PyObject_TypeCheck(object, python.python_task_type));
}

extern PyObject *is_own_error; /* the function of `errors.py` */
bool ignore_error(void);       /* clears an own error; returns false if the program's exception is set */
/* Replaces the C function of a method. The type and its instances stay the same objects. */
bool replace_method(PyObject *type, const char *name, void *hook, void *original);
const char *own_frame(void);

/* These accept a stale thread state. */
bool is_running_python(PyThreadState *state);
bool holds_gil(PyThreadState *state);
unsigned long native_id_of(PyThreadState *state);

enum thread_activity {
    ACTIVITY_UNKNOWN,
    ACTIVITY_RUNNABLE,
    ACTIVITY_WAITS_FOR_GIL,
    ACTIVITY_WAITS_ON_FUTEX,
    ACTIVITY_SLEEPS,
    ACTIVITY_WAITS_FOR_TIMER,
};
enum thread_activity activity_of(pid_t tid);
enum thread_activity activity_or_state_of(pid_t tid);
enum thread_activity activity_in(const char *text); /* of /proc/<pid>/task/<tid>/syscall */

/* Reads for one sample, through a cache that saves system calls. They need the log's lock. READ_DIRECTLY is for a
 * caller that holds the GIL at a point where Python code could run. Without a GIL, the objects must also be its own,
 * or all other threads stopped. */
enum access { READ_SAFELY, READ_DIRECTLY };

/* For a caller that holds the GIL, and reads objects that other threads use. */
constexpr enum access READ_SHARED = IS_FREE_THREADED ? READ_SAFELY : READ_DIRECTLY;

void begin_peeking(enum access access);
bool peek(uintptr_t address, void *target, size_t size);
bool peek_frame(uintptr_t address, void *target, size_t size);
uintptr_t peek_innermost_frame(PyThreadState *state);
bool peek_is_in_jit(PyThreadState *state); /* whether the innermost frame's instruction may be out of date */
uintptr_t peek_context(PyThreadState *state);
uintptr_t peek_root_context(uintptr_t context); /* the one that was current outside all calls of `Context.run` */
uintptr_t peek_variable(uintptr_t context, struct variable variable); /* the value's address, or 0 */
