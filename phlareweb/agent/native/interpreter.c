/* Reads CPython's thread states and contexts, also without the GIL and from signal handlers. */
#include "interpreter.h"

#include <dlfcn.h>
#include <link.h>
#include <sys/syscall.h>

enum { STATUS_ACTIVE = 0x10, MAX_GENERATOR_FRAME = 128, MAX_NESTED_CONTEXTS = 64 };

enum { PAGE = 4096 /* the smallest */, READ_AHEAD = 256, WINDOWS = 16 };

struct layout layout;
struct python_api python;
struct variable labels_variable, span_variable, call_variable, link_variable;
PyInterpreterState *profiled_interpreter;
_Atomic(PyThreadState *) collecting_state;
uintptr_t bitmap_node_type;

static uintptr_t runtime_address, runtime_size; /* of `_PyRuntime`, which contains the GIL */
static PyThreadState *(*gil_holder)(void);      /* Python 3.11 only */

/* Copies of the memory that was read last. They are static because a signal handler may run on a small stack. */
static struct window {
    uintptr_t start, end;
} windows[WINDOWS];

static char copies[WINDOWS][PAGE];
static unsigned windows_read;
static enum access peek_access;

void begin_peeking(enum access access) {
    peek_access = access;
    windows_read = 0;
}

/* On a miss, also copies up to `before` and `after` bytes of the same page. */
static bool peek_safely(uintptr_t address, void *target, size_t size, size_t before, size_t after) {
    for (unsigned index = 0; index < Py_MIN(windows_read, (unsigned)WINDOWS); index++)
        if (windows[index].start <= address && address + size <= windows[index].end)
            return memcpy(target, copies[index] + (address - windows[index].start), size);
    uintptr_t page = address & ~(uintptr_t)(PAGE - 1);
    if (address + size > page + PAGE) return read_memory(address, target, size);
    struct window window = {Py_MAX(page, address - before), Py_MIN(page + PAGE, address + size + after)};
    unsigned index = windows_read % WINDOWS;
    if (!read_memory(window.start, copies[index], window.end - window.start)) return false;
    windows[index] = window;
    windows_read++;
    return memcpy(target, copies[index] + (address - window.start), size);
}

/* Inlined, so that a direct read of a few words calls no function. */
static inline bool peek_around(uintptr_t address, void *target, size_t size, size_t before, size_t after) {
    if (address < PAGE || address > UINTPTR_MAX - 2 * PAGE) return false;
    if (peek_access == READ_SAFELY) return peek_safely(address, target, size, before, after);
    return memcpy(target, (const void *)address, size);
}

bool peek(uintptr_t address, void *target, size_t size) {
    return peek_around(address, target, size, 0, READ_AHEAD);
}

/* A frame's callers are mostly right below it. Since Python 3.12, some are above it on the C stack. */
bool peek_frame(uintptr_t address, void *target, size_t size) {
    return peek_around(address, target, size, PAGE, PAGE);
}

static uintptr_t peek_word(uintptr_t address) {
    uintptr_t word;
    return peek(address, &word, sizeof word) ? word : 0;
}

static uintptr_t direct_word(uintptr_t address) {
    return word_at((const void *)address, 0);
}

static uintptr_t innermost_frame(PyThreadState *state, uintptr_t (*read)(uintptr_t)) {
    uintptr_t frame = state ? read((uintptr_t)state + layout.thread_frame) : 0;
    return frame && layout.cframe_frame >= 0 ? read(frame + layout.cframe_frame) : frame;
}

const char *own_frame(void) {
    return (const char *)innermost_frame(PyThreadState_Get(), direct_word);
}

uintptr_t peek_innermost_frame(PyThreadState *state) {
    return innermost_frame(state, peek_word);
}

/* The JIT's code updates the instruction only before an operation that may run other code or release the GIL. */
bool peek_is_in_jit(PyThreadState *state) {
    return state && layout.thread_executor >= 0 && peek_word((uintptr_t)state + layout.thread_executor) &&
           peek_word((uintptr_t)state + layout.thread_status) & STATUS_ACTIVE;
}

uintptr_t peek_context(PyThreadState *state) {
    return peek_word((uintptr_t)state + layout.thread_context);
}

uintptr_t peek_root_context(uintptr_t context) {
    uintptr_t previous;
    for (int depth = 0; depth < MAX_NESTED_CONTEXTS && (previous = peek_word(context + CONTEXT_PREVIOUS)); depth++)
        context = previous;
    return context;
}

/* A context stores its variables in a hash array mapped trie. */
uintptr_t peek_variable(uintptr_t context, struct variable variable) {
    uintptr_t node = peek_word(peek_word(context + CONTEXT_VARIABLES) + HAMT_ROOT);
    for (int shift = 0; node && shift < 32; shift += 5) {
        char header[BITMAP_NODE_ITEMS];
        uint32_t index = variable.hash >> shift & 31;
        if (!peek(node, header, sizeof header)) return 0;
        if (word_at(header, OBJECT_TYPE) != bitmap_node_type) {
            /* An array node begins with a pointer. A node for keys with equal hashes begins with its size. */
            if (word_at(header, ARRAY_NODE_ITEMS) - 1 < PAGE) return 0;
            node = peek_word(node + ARRAY_NODE_ITEMS + index * sizeof node);
            continue;
        }
        uint32_t bitmap = (uint32_t)int_at(header, BITMAP_NODE_BITMAP), bit = (uint32_t)1 << index;
        uintptr_t item[2]; /* a key and its value, or NULL and a child node */
        size_t position = (size_t)__builtin_popcount(bitmap & (bit - 1));
        if (!(bitmap & bit) || !peek(node + BITMAP_NODE_ITEMS + position * sizeof item, item, sizeof item)) return 0;
        if (item[0]) return item[0] == (uintptr_t)variable.key ? item[1] : 0;
        node = item[1];
    }
    return 0;
}

bool is_running_python(PyThreadState *state) {
    uintptr_t frame = innermost_frame(state, read_word);
    char owner = 0;
    /* Since Python 3.15 every thread state has a base frame. */
    if (frame && read_memory(frame + layout.frame_owner, &owner, 1) && owner >= OWNED_BY_INTERPRETER)
        return read_word(frame + layout.frame_previous) != 0;
    return frame != 0;
}

bool holds_gil(PyThreadState *state) {
    if (layout.thread_status < 0) return gil_holder() == state;
    return read_word((uintptr_t)state + layout.thread_status) & STATUS_ACTIVE;
}

unsigned long native_id_of(PyThreadState *state) {
    return read_word((uintptr_t)state + layout.thread_native_id);
}

enum thread_activity activity_of(pid_t tid) {
    char text[48] = {0};
    return read_thread_file(tid, "/syscall", text, sizeof text - 1) ? activity_in(text) : ACTIVITY_UNKNOWN;
}

enum thread_activity activity_in(const char *text) {
    char *end;
    /* "running", "-1 ..." during a page fault, or the number of a system call and its arguments. */
    if (text[0] == 'r' || text[0] == '-') return ACTIVITY_RUNNABLE;
    long number = strtol(text, &end, 10);
    if (number != SYS_futex) return number == SYS_clock_nanosleep ? ACTIVITY_WAITS_FOR_TIMER : ACTIVITY_SLEEPS;
    return strtoul(end, nullptr, 16) - runtime_address < runtime_size ? ACTIVITY_WAITS_FOR_GIL
                                                                      : ACTIVITY_WAITS_ON_FUTEX;
}

/* A process that has dropped its privileges may read only the thread's state, not its system call. */
enum thread_activity activity_or_state_of(pid_t tid) {
    enum thread_activity activity = activity_of(tid);
    char text[64] = {0}, *name_end;
    if (activity != ACTIVITY_UNKNOWN) return activity;
    if (!read_thread_file(tid, "/stat", text, sizeof text - 1) || !(name_end = strrchr(text, ')'))) return activity;
    return name_end[2] == 'R' ? ACTIVITY_RUNNABLE : ACTIVITY_SLEEPS;
}

PyObject *is_own_error;

bool ignore_error(void) {
    if (!PyErr_Occurred()) return true;
    if (PyErr_ExceptionMatches(PyExc_RecursionError)) return PyErr_Clear(), true; /* the check would fail too */
    PyObject *type, *error, *traceback;
    PyErr_Fetch(&type, &error, &traceback);
    PyErr_NormalizeException(&type, &error, &traceback);
    if (traceback) PyException_SetTraceback(error, traceback);
    PyObject *is_own = PyObject_CallFunctionObjArgs(is_own_error, error, nullptr);
    Py_XDECREF(is_own);
    if (is_own == Py_False) return PyErr_Restore(type, error, traceback), false;
    Py_DECREF(type);
    Py_DECREF(error);
    Py_XDECREF(traceback);
    return is_own != nullptr;
}

bool replace_method(PyObject *type, const char *name, void *hook, void *original) {
    if (word_at(original, 0)) return true;
    for (PyMethodDef *entry = PyType_GetSlot((PyTypeObject *)type, Py_tp_methods); entry && entry->ml_name; entry++) {
        if (strcmp(entry->ml_name, name) != 0 || entry->ml_flags & METH_METHOD) continue;
        memcpy(original, &entry->ml_meth, sizeof hook);
        return write_memory(&entry->ml_meth, &hook, sizeof hook); /* the table may be read-only */
    }
    return false;
}

bool measure_layout(PyObject *generator, PyObject *first_argument, PyObject *frame_object) {
    uintptr_t frame = innermost_frame(PyThreadState_Get(), read_word);
    char copy[MAX_FRAME_LOCALS + sizeof frame];
    if (frame - (uintptr_t)generator > MAX_GENERATOR_FRAME || !read_memory(frame, copy, sizeof copy)) return false;
    layout.generator_frame = (int)(frame - (uintptr_t)generator);
    for (layout.frame_locals = 0; layout.frame_locals <= MAX_FRAME_LOCALS; layout.frame_locals += sizeof frame)
        if (reference_at(copy, layout.frame_locals) == (uintptr_t)first_argument)
            return read_word((uintptr_t)frame_object + FRAME_OBJECT_FRAME) == frame;
    return false;
}

static void locate_runtime(void) {
    runtime_address = (uintptr_t)dlsym(RTLD_DEFAULT, "_PyRuntime");
    runtime_size = 128 << 10; /* includes the GIL in all versions that have it there */
#ifdef __GLIBC__
    Dl_info info;
    const ElfW(Sym) *symbol = nullptr;
    if (dladdr1((void *)runtime_address, &info, (void **)&symbol, RTLD_DL_SYMENT) && symbol)
        runtime_size = symbol->st_size;
#endif
}

static struct variable variable_of(PyObject *variable) {
    Py_hash_t hash = PyObject_Hash(variable);
    return (struct variable){Py_NewRef(variable), (uint32_t)hash ^ (uint32_t)((uint64_t)hash >> 32)};
}

#define FIND(target, name) (target = dlsym(RTLD_DEFAULT, name))

static bool find_api(void) {
    return FIND(python.code_type, "PyCode_Type") && FIND(python.frame_type, "PyFrame_Type") &&
           FIND(python.context_type, "PyContext_Type") && FIND(python.generator_type, "PyGen_Type") &&
           FIND(python.coroutine_type, "PyCoro_Type") && FIND(python.async_generator_type, "PyAsyncGen_Type") &&
           FIND(python.get_variable, "PyContextVar_Get") && FIND(python.set_variable, "PyContextVar_Set") &&
           FIND(python.next_in_set, "_PySet_NextEntry") && FIND(python.first_thread, "PyInterpreterState_ThreadHead") &&
           FIND(python.delete_current_thread, "PyThreadState_DeleteCurrent") &&
           FIND(python.look_up_in_type, "_PyType_Lookup") &&
           (layout.thread_status >= 0 || FIND(gil_holder, "_PyThreadState_UncheckedGet"));
}

bool interpreter_open(const struct layout *offsets, PyObject *labels, PyObject *span, PyObject *call, PyObject *link) {
    layout = *offsets;
    if (!find_api()) return errno = ENOSYS, false;
    locate_runtime();
    profiled_interpreter = PyInterpreterState_Get();
    labels_variable = variable_of(labels);
    span_variable = variable_of(span);
    call_variable = variable_of(call);
    link_variable = variable_of(link);
    PyObject *empty = PyObject_CallNoArgs((PyObject *)python.context_type);
    if (!empty) return errno = ENOMEM, false;
    bitmap_node_type = read_word(read_word(read_word((uintptr_t)empty + CONTEXT_VARIABLES) + HAMT_ROOT) + OBJECT_TYPE);
    Py_DECREF(empty);
    return read_word((uintptr_t)labels + OBJECT_TYPE) != 0; /* a seccomp filter may deny process_vm_readv */
}
