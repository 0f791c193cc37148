/* Reads the Python stack and the labels of a thread, without the GIL and from signal handlers.
 *
 * A code object may be freed before Python decodes the log, so its names and line table are copied into the log when it
 * is first seen. A frame in an event is then 8 bytes: the function's id and the offset of its instruction.
 */
#include "native.h"

#include <dlfcn.h>
#include <sys/uio.h>

/* Offsets that are the same in all supported versions. */
enum {
    OBJECT_TYPE = 8, OBJECT_SIZE = 16, BYTES_DATA = 32, UNICODE_STATE = 32,
    CODE_FLAGS = 48, CODE_FILE = 112, CODE_QUALIFIED_NAME = 128, CODE_LINE_TABLE = 136,
    CONTEXT_VARIABLES = 24, HAMT_ROOT = 16, BITMAP_NODE_BITMAP = 24, BITMAP_NODE_ITEMS = 32, ARRAY_NODE_ITEMS = 16,
};
enum { STATUS_ACTIVE = 0x10, UNICODE_ASCII = 0x40, CODE_IS_FUNCTION = 0x2 /* CO_NEWLOCALS */ };
enum { FRAME_HEADER = 80, CODE_HEADER = 200, BLOCK = 4096, MAX_NAME = 1024, MAX_LINE_TABLE = 1 << 20 };
enum { FUNCTION_SLOTS = 1 << 13, DRAINS_PER_RESET = 60 };
/* Reading the code objects is most of the cost of a sample. A function that has existed for this many drains is
 * unlikely to be freed, so its code object is read only once per drain. */
enum { LONG_LIVED_DRAINS = 2 };

struct function {
    uintptr_t code;
    uint32_t fingerprint; /* tells a new code object from a freed one at the same address */
    uint32_t id;
    int32_t first_traceable, size; /* in bytes of instructions */
    uint16_t long_lived_from, read_in; /* values of `drains` */
};

static struct layout layout;
static pid_t pid;
static uintptr_t code_type, bitmap_node_type;
static struct variable { uintptr_t key; uint32_t hash; } labels_variable, span_variable;
static PyThreadState *(*gil_holder)(void); /* Python 3.11 only */

static struct function *functions;
static uint32_t function_count, drains;

/* Scratch space, protected by the lock: a signal handler may run on a small stack. */
static struct frame { uintptr_t code, instruction; bool is_generator; } frames[MAX_FRAMES];
static struct iovec code_addresses[MAX_FRAMES];
static char codes[MAX_FRAMES][CODE_HEADER];
static uint64_t locations[MAX_FRAMES];
static char block[BLOCK];
static uintptr_t block_address;

bool read_memory(uintptr_t address, void *target, size_t size) {
    struct iovec local = {target, size}, remote = {(void *)address, size};
    return process_vm_readv(pid, &local, 1, &remote, 1, 0) == (ssize_t)size;
}

static uintptr_t read_word(uintptr_t address) {
    uintptr_t word;
    return read_memory(address, &word, sizeof word) ? word : 0;
}

static uintptr_t word_at(const char *copy, int offset) {
    uintptr_t word;
    memcpy(&word, copy + offset, sizeof word);
    return word;
}

static int32_t int_at(const char *copy, int offset) {
    int32_t value;
    memcpy(&value, copy + offset, sizeof value);
    return value;
}

/* Frames are mostly adjacent, so one system call reads many of them. */
static bool read_frame(uintptr_t address, char *frame) {
    uintptr_t start = address & ~(uintptr_t)(BLOCK - 1);
    if (address + FRAME_HEADER > start + BLOCK) return read_memory(address, frame, FRAME_HEADER);
    if (start != block_address) {
        block_address = 0;
        if (!read_memory(start, block, BLOCK)) return false;
        block_address = start;
    }
    memcpy(frame, block + (address - start), FRAME_HEADER);
    return start != 0;
}

static uintptr_t innermost_frame(PyThreadState *state) {
    uintptr_t frame = state ? read_word((uintptr_t)state + layout.thread_frame) : 0;
    return frame && layout.cframe_frame >= 0 ? read_word(frame + layout.cframe_frame) : frame;
}

/* Fills `frames`. Returns the number of frames, or -1. */
static int walk_frames(PyThreadState *state, int depth) {
    char frame[FRAME_HEADER];
    int count = 0, steps = 0;
    block_address = 0;
    for (uintptr_t at = innermost_frame(state); at && count < depth; at = word_at(frame, layout.frame_previous)) {
        if (++steps > 4 * MAX_FRAMES || !read_frame(at, frame)) return -1;
        if (frame[layout.frame_owner] >= OWNED_BY_INTERPRETER) continue;
        frames[count].code = word_at(frame, layout.frame_code) & ~(uintptr_t)3; /* tagged since Python 3.14 */
        frames[count].instruction = word_at(frame, layout.frame_instruction);
        frames[count++].is_generator = frame[layout.frame_owner] == OWNED_BY_GENERATOR;
    }
    return count;
}

static bool log_text(uintptr_t data, size_t size, int character_size) {
    struct event *event = log_append(EVENT_TEXT, 0, size);
    if (!event) return false;
    event->value = character_size;
    return read_memory(data, event->payload, size);
}

static bool log_string(uintptr_t string) {
    char header[UNICODE_STATE + 4];
    if (!read_memory(string, header, sizeof header)) return false;
    if (word_at(header, OBJECT_TYPE) != (uintptr_t)&PyUnicode_Type) return log_text(string, 0, 1); /* a subclass */
    int state = int_at(header, UNICODE_STATE), character_size = state >> 2 & 7;
    size_t length = Py_MIN(word_at(header, OBJECT_SIZE), (uintptr_t)MAX_NAME);
    uintptr_t data = string + (state & UNICODE_ASCII ? layout.ascii_data : layout.unicode_data);
    return log_text(data, length * character_size, character_size);
}

static bool log_line_table(uintptr_t bytes) {
    char header[BYTES_DATA];
    if (!read_memory(bytes, header, sizeof header) || word_at(header, OBJECT_TYPE) != (uintptr_t)&PyBytes_Type)
        return false;
    size_t size = word_at(header, OBJECT_SIZE);
    return log_text(bytes + BYTES_DATA, size <= MAX_LINE_TABLE ? size : 0, 0);
}

/* Returns the slot of a code object's address, which is empty if the address is new. */
static struct function *function_at(uintptr_t address) {
    size_t slot = (address * 0x9E3779B97F4A7C15 >> 32) % FUNCTION_SLOTS;
    while (functions[slot].code && functions[slot].code != address) slot = (slot + 1) % FUNCTION_SLOTS;
    return &functions[slot];
}

/* Updates the table from a copy of a code object's header, and logs the function if it is new. */
static bool update_function(uintptr_t address, const char *code) {
    if (word_at(code, OBJECT_TYPE) != code_type) return false;
    uintptr_t name = word_at(code, CODE_QUALIFIED_NAME), file = word_at(code, CODE_FILE);
    uintptr_t lines = word_at(code, CODE_LINE_TABLE), size = word_at(code, OBJECT_SIZE);
    int first_line = int_at(code, layout.code_first_line), flags = int_at(code, CODE_FLAGS);
    uint64_t mixed = (((name * 31 + file) * 31 + lines) * 31 + first_line) * 31 + size;
    uint32_t fingerprint = (uint32_t)(mixed * 0x9E3779B97F4A7C15 >> 32);

    struct function *function = function_at(address);
    function->read_in = (uint16_t)drains;
    if (function->code && function->fingerprint == fingerprint) return true;

    function->long_lived_from = UINT16_MAX;
    struct event *event;
    if (!log_string(name) || !log_string(file) || !log_line_table(lines) || !(event = log_append(EVENT_FUNCTION, 0, 0)))
        return false;
    function->code = address;
    function->fingerprint = fingerprint;
    function->first_traceable = 2 * int_at(code, layout.code_first_traceable);
    function->size = 2 * (int32_t)size;
    /* The code of a module or class is freed once it has run. */
    if (flags & CODE_IS_FUNCTION) function->long_lived_from = (uint16_t)(drains + LONG_LIVED_DRAINS);
    event->value = function->id = ++function_count;
    event->count = first_line;
    event->detail = (uint32_t)flags;
    return true;
}

/* Reads the code objects of the first `count` frames that may have changed, with one system call. */
static bool read_codes(int count) {
    size_t needed = 0;
    for (struct frame *frame = frames; frame < frames + count; frame++) {
        const struct function *known = function_at(frame->code);
        if (!known->code || drains < known->long_lived_from || drains != known->read_in)
            code_addresses[needed++] = (struct iovec){(void *)frame->code, CODE_HEADER};
    }
    struct iovec local = {codes, needed * CODE_HEADER};
    if (needed && process_vm_readv(pid, &local, 1, code_addresses, needed, 0) != (ssize_t)local.iov_len) return false;
    for (size_t index = 0; index < needed; index++)
        if (!update_function((uintptr_t)code_addresses[index].iov_base, codes[index])) return false;
    return true;
}

/* Fills `locations` from the first `count` frames. Returns their number, or -1. */
static int resolve_frames(int count) {
    if (!read_codes(count)) return -1;
    int resolved = 0;
    for (const struct frame *frame = frames; frame < frames + count; frame++) {
        const struct function *function = function_at(frame->code);
        intptr_t offset = (intptr_t)(frame->instruction - frame->code - layout.code_instructions);
        if (offset < -2 || offset > function->size) return -1;
        /* Like tracebacks, leave out a frame that has not started and the interpreter's own trampolines. */
        if (!frame->is_generator && offset < function->first_traceable) continue;
        locations[resolved++] = (uint64_t)function->id << 32 | (uint32_t)Py_MAX(offset, 0);
    }
    return resolved;
}

static uintptr_t root_node(uintptr_t context) {
    return context ? read_word(read_word(context + CONTEXT_VARIABLES) + HAMT_ROOT) : 0;
}

/* Looks up a variable in a context, given the root of its hash array mapped trie. Returns the value's address, or 0. */
static uintptr_t read_variable(uintptr_t node, struct variable variable) {
    for (int shift = 0; node && shift < 32; shift += 5) {
        char header[BITMAP_NODE_ITEMS];
        uint32_t index = variable.hash >> shift & 31;
        if (!read_memory(node, header, sizeof header)) return 0;
        if (word_at(header, OBJECT_TYPE) != bitmap_node_type) {
            node = read_word(node + ARRAY_NODE_ITEMS + index * sizeof node);
            continue;
        }
        uint32_t bitmap = (uint32_t)int_at(header, BITMAP_NODE_BITMAP), bit = (uint32_t)1 << index;
        uintptr_t item[2]; /* a key and its value, or NULL and a child node */
        size_t position = (size_t)__builtin_popcount(bitmap & (bit - 1));
        if (!(bitmap & bit) || !read_memory(node + BITMAP_NODE_ITEMS + position * sizeof item, item, sizeof item))
            return 0;
        if (item[0]) return item[0] == variable.key ? item[1] : 0;
        node = item[1];
    }
    return 0;
}

static void read_span(uintptr_t root, char *span) {
    char bytes[BYTES_DATA + SPAN_SIZE];
    uintptr_t value = read_variable(root, span_variable);
    bool is_valid = value && read_memory(value, bytes, sizeof bytes) && word_at(bytes, OBJECT_SIZE) == SPAN_SIZE &&
                    word_at(bytes, OBJECT_TYPE) == (uintptr_t)&PyBytes_Type;
    if (is_valid) memcpy(span, bytes + BYTES_DATA, SPAN_SIZE);
}

struct event *log_stack(enum event_kind kind, pid_t thread, PyThreadState *state, int depth) {
    if (function_count > FUNCTION_SLOTS / 2) stacks_reset();
    uintptr_t root = state ? root_node(read_word((uintptr_t)state + layout.thread_context)) : 0;
    uintptr_t labels = read_variable(root, labels_variable);
    char span[SPAN_SIZE] = {0};
    read_span(root, span);
    int count = walk_frames(state, depth);
    if (count < 0 || (count = resolve_frames(count)) < 0) return NULL;
    struct event *event = log_append(kind, thread, count * sizeof *locations);
    if (!event) return NULL;
    memcpy(event->payload, locations, event->payload_size);
    memcpy(event->span, span, sizeof span);
    event->labels = labels;
    return event;
}

bool is_running_python(PyThreadState *state) {
    uintptr_t frame = innermost_frame(state);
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

unsigned long native_id_of(PyThreadState *state) { return read_word((uintptr_t)state + layout.thread_native_id); }

void stacks_reset(void) {
    pid = getpid();
    reset_to_zero(functions, FUNCTION_SLOTS * sizeof *functions);
    function_count = drains = 0;
    log_append(EVENT_RESET, 0, 0);
}

/* Called for each drain. Bounds how long generated code can be mistaken for earlier code with the same fingerprint. */
void stacks_expire(void) {
    if (++drains >= DRAINS_PER_RESET) stacks_reset();
}

static struct variable variable_of(PyObject *variable) {
    Py_hash_t hash = PyObject_Hash(variable);
    return (struct variable){(uintptr_t)Py_NewRef(variable), (uint32_t)hash ^ (uint32_t)((uint64_t)hash >> 32)};
}

bool stacks_open(const struct layout *offsets, PyObject *labels, PyObject *span) {
    PyObject *(*new_context)(void) = dlsym(RTLD_DEFAULT, "PyContext_New");
    layout = *offsets;
    pid = getpid();
    code_type = (uintptr_t)dlsym(RTLD_DEFAULT, "PyCode_Type");
    gil_holder = dlsym(RTLD_DEFAULT, "_PyThreadState_UncheckedGet");
    if (!new_context || !code_type || (layout.thread_status < 0 && !gil_holder)) return errno = ENOSYS, false;
    if (!functions && !(functions = map_zeroed(FUNCTION_SLOTS * sizeof *functions))) return false;

    labels_variable = variable_of(labels);
    span_variable = variable_of(span);
    PyObject *empty = new_context();
    if (!empty) return errno = ENOMEM, false;
    bitmap_node_type = read_word(root_node((uintptr_t)empty) + OBJECT_TYPE);
    Py_DECREF(empty);
    return read_word(labels_variable.key + OBJECT_TYPE) != 0; /* a seccomp filter may deny process_vm_readv */
}
