/* Reads the Python stack and the labels of a thread, without the GIL and from signal handlers.
 *
 * A code object may be freed before the uploader decodes the log, so its names and line table are copied into the log
 * when it is first seen. A frame in an event is then 8 bytes: the function's id and the offset of its instruction. With
 * the id 0, the other half is the definition of a template's line, or 0 for the frames that were cut from a deep stack.
 * With SITE_MARKER or one of the ids just below it, it is the site in which the stack continues.
 */
#include "stacks.h"

#include "application.h"
#include "budget.h"
#include "definitions.h"

#include <sys/uio.h>

/* Offsets that are the same in all supported versions. */
constexpr int UNICODE_STATE = OBJECT_HEADER + 16;
constexpr int CODE_FLAGS = OBJECT_HEADER + 32;
constexpr int CODE_FILE = OBJECT_HEADER + 96;
constexpr int CODE_QUALIFIED_NAME = OBJECT_HEADER + 112;
constexpr int CODE_LINE_TABLE = OBJECT_HEADER + 120;
constexpr int BYTECODE_ENTRIES = 8; /* _PyCodeArray.entries */

/* In the state of a string, whose first field is a whole byte on free-threaded Python. */
constexpr int UNICODE_KIND_SHIFT = IS_FREE_THREADED ? 8 : 2;
constexpr int UNICODE_ASCII = 0x10 << UNICODE_KIND_SHIFT;
constexpr int CODE_IS_FUNCTION = 0x2; /* CO_NEWLOCALS */

enum { CODE_HEADER = OBJECT_HEADER + 184, MAX_NAME = 1024, MAX_LINE_TABLE = 1 << 20, MAX_RENDERERS = 4 };

enum { FIRST_ROOT_FRAME = MAX_FRAMES - ROOT_FRAMES };

enum { MAX_READS = 5 }; /* of a stack that may be torn */

enum { FUNCTION_SLOTS = 1 << 13, INTERVALS_PER_RESET = 60 };

/* Reading the code objects is most of the cost of a sample. A function that has existed for this many intervals is
 * unlikely to be freed, so its code object is read only once per interval. */
enum { LONG_LIVED_INTERVALS = 2 };

/* Under a budget, this many intervals count as one. Each of the few samples would otherwise read all its code. */
enum { BUDGETED_INTERVALS = 10 };

/* As in `decoding/symbols.py`. A link's marker is this minus its kind. */
constexpr uint32_t SITE_MARKER = UINT32_MAX;

constexpr uint32_t UNKNOWN_OFFSET = UINT32_MAX; /* likewise */

enum { LINK_BITS = 8, THREAD_LINK_BITS = 12, BYTECODE_BITS = 12 };

struct function {
    uintptr_t code;
    uint32_t fingerprint; /* tells a new code object from a freed one at the same address */
    uint32_t id;
    int32_t first_traceable, size;     /* in bytes of instructions */
    uint16_t long_lived_from, read_in; /* values of `intervals` */
    bool is_application;
};

PyTypeObject *call_type;

static _Atomic uintptr_t renderers[MAX_RENDERERS];
static struct function *functions;
static uint32_t function_count, intervals;

/* By the context that a running greenlet shares with its parent. After a collision, one greenlet has no callers. */
static struct link {
    uintptr_t context, parent_frame;
    uint32_t site, generation;
} links[1 << LINK_BITS];
/* By thread state. After a collision, one job has no callers. */
static struct stack_link thread_links[1 << THREAD_LINK_BITS];

/* Scratch space, protected by the lock: a signal handler may run on a small stack. */
static struct frame {
    uintptr_t code, instruction;
    uint32_t template_line;
    int32_t bytecode_index; /* see `instructions_of` */
    bool is_generator;
} frames[MAX_FRAMES];

static int depth; /* of the stack. The last ROOT_FRAMES entries of `frames` are a ring of the outermost frames. */
static bool has_unknown_line; /* in the innermost frame */
static struct iovec code_addresses[MAX_FRAMES];
static char codes[MAX_FRAMES][CODE_HEADER];
static struct stack_link callers;
static uint64_t locations[MAX_FRAMES + 1];
static const struct event *latest_text;

void add_renderer(PyObject *code) {
    int index = 0;
    while (index < MAX_RENDERERS - 1 && renderers[index])
        index++;
    renderers[index] = (uintptr_t)Py_NewRef(code);
}

static bool is_renderer(const char *frame) {
    for (int index = 0; index < MAX_RENDERERS && renderers[index]; index++)
        if (renderers[index] == reference_at(frame, layout.frame_code)) return true;
    return false;
}

uint32_t template_line_of(const char *frame) {
    return is_renderer(frame) ? description_of(OBJECT_TEMPLATE, reference_at(frame, layout.frame_locals)) : 0;
}

static struct frame *frame_at(int index) {
    return &frames[index < MAX_FRAMES ? index : FIRST_ROOT_FRAME + (index - FIRST_ROOT_FRAME) % ROOT_FRAMES];
}

void begin_stack(enum access access) {
    if (function_count > FUNCTION_SLOTS / 2) stacks_reset();
    begin_peeking(access);
    depth = 0;
    has_unknown_line = false;
    callers.site = 0;
}

void add_link(struct stack_link link) {
    callers = link;
}

void add_frame(const char *frame) {
    *frame_at(depth++) = (struct frame){
        reference_at(frame, layout.frame_code),
        word_at(frame, layout.frame_instruction),
        template_line_of(frame),
        IS_FREE_THREADED ? int_at(frame, layout.frame_bytecode_index) : 0,
        frame[layout.frame_owner] == OWNED_BY_GENERATOR,
    };
}

void add_position(uintptr_t code, uintptr_t instruction) {
    *frame_at(depth++) = (struct frame){.code = code, .instruction = instruction};
}

bool add_frames_from(uintptr_t at) {
    char frame[MAX_FRAME_LOCALS + sizeof at];
    for (int steps = 0; at && depth < MAX_DEPTH; at = word_at(frame, layout.frame_previous)) {
        if (++steps > 3 * MAX_DEPTH || !peek_frame(at, frame, layout.frame_locals + sizeof at)) return false;
        if (frame[layout.frame_owner] < OWNED_BY_INTERPRETER) add_frame(frame);
    }
    return true;
}

static bool log_text(enum event_kind kind, uintptr_t data, size_t size, int character_size) {
    struct event *event = log_append(kind, 0, size);
    if (!event) return false;
    event->value = character_size;
    latest_text = event;
    return read_memory(data, event->payload, size);
}

bool log_string(enum event_kind kind, uintptr_t string) {
    if (!string) return (latest_text = log_append(kind, 0, 0));
    char header[UNICODE_STATE + 4];
    if (!peek(string, header, sizeof header)) return false;
    if (word_at(header, OBJECT_TYPE) != (uintptr_t)&PyUnicode_Type) return log_string(kind, 0); /* a subclass */
    int state = int_at(header, UNICODE_STATE), character_size = state >> UNICODE_KIND_SHIFT & 7;
    size_t length = Py_MIN(word_at(header, OBJECT_SIZE), (uintptr_t)MAX_NAME);
    uintptr_t data = string + (state & UNICODE_ASCII ? layout.ascii_data : layout.unicode_data);
    return log_text(kind, data, length * character_size, character_size);
}

static bool log_line_table(uintptr_t bytes) {
    char header[BYTES_DATA];
    if (!read_memory(bytes, header, sizeof header) || word_at(header, OBJECT_TYPE) != (uintptr_t)&PyBytes_Type)
        return false;
    size_t size = word_at(header, OBJECT_SIZE);
    return log_text(EVENT_TEXT, bytes + BYTES_DATA, size <= MAX_LINE_TABLE ? size : 0, 0);
}

/* Returns the slot of a code object's address, which is empty if the address is new. */
static struct function *function_at(uintptr_t address) {
    size_t slot = hash_bits(address, 32) % FUNCTION_SLOTS;
    while (functions[slot].code && functions[slot].code != address)
        slot = (slot + 1) % FUNCTION_SLOTS;
    return &functions[slot];
}

/* Updates the table from a copy of a code object's header, and logs the function if it is new. */
static bool update_function(uintptr_t address, const char *code) {
    if (word_at(code, OBJECT_TYPE) != (uintptr_t)python.code_type) return false;
    uintptr_t name = word_at(code, CODE_QUALIFIED_NAME), file = word_at(code, CODE_FILE);
    uintptr_t lines = word_at(code, CODE_LINE_TABLE), size = word_at(code, OBJECT_SIZE);
    int first_line = int_at(code, layout.code_first_line), flags = int_at(code, CODE_FLAGS);
    uint64_t mixed = (((name * 31 + file) * 31 + lines) * 31 + first_line) * 31 + size;
    uint32_t fingerprint = (uint32_t)hash_bits(mixed, 32) | 1;

    struct function *function = function_at(address);
    function->read_in = (uint16_t)intervals;
    if (function->code && function->fingerprint == fingerprint) return true;

    function->long_lived_from = UINT16_MAX;
    uint32_t template = log_definition(description_of(OBJECT_TEMPLATE, address));
    if (!log_string(EVENT_TEXT, name) || !log_string(EVENT_TEXT, file)) return false;
    function->is_application =
        is_application_file(latest_text->payload, latest_text->payload_size, (int)latest_text->value);
    struct event *event = log_line_table(lines) ? log_append(EVENT_FUNCTION, 0, 0) : nullptr;
    if (!event) return false;
    function->code = address;
    function->fingerprint = fingerprint;
    function->first_traceable = (int32_t)(2 * (uint32_t)int_at(code, layout.code_first_traceable));
    function->size = (int32_t)(2 * size);
    /* The code of a module or class is freed once it has run. */
    if (flags & CODE_IS_FUNCTION) function->long_lived_from = (uint16_t)(intervals + LONG_LIVED_INTERVALS);
    event->value = function->id = ++function_count;
    event->count = first_line;
    event->detail = (uint16_t)flags;
    event->reference = template;
    return true;
}

void forget_function(uintptr_t code) {
    struct function *function = function_at(code);
    function->fingerprint = 0;
    function->long_lived_from = UINT16_MAX;
}

/* Reads the code objects of the first `count` frames that may have changed, with one system call. */
static bool read_codes(int count) {
    size_t needed = 0;
    for (struct frame *frame = frames; frame < frames + count; frame++) {
        const struct function *known = function_at(frame->code);
        if (!known->code || intervals < known->long_lived_from || intervals != known->read_in)
            code_addresses[needed++] = (struct iovec){(void *)frame->code, CODE_HEADER};
    }
    struct iovec local = {codes, needed * CODE_HEADER};
    if (needed && process_vm_readv(process_id, &local, 1, code_addresses, needed, 0) != (ssize_t)local.iov_len)
        return false;
    for (size_t index = 0; index < needed; index++)
        if (!update_function((uintptr_t)code_addresses[index].iov_base, codes[index])) return false;
    return true;
}

static bool is_instruction_of(const struct frame *frame, const struct function *function, uintptr_t instructions) {
    intptr_t offset = (intptr_t)(frame->instruction - instructions);
    return offset >= -2 && offset <= function->size;
}

/* Returns the address of the bytecode that a frame runs. On free-threaded Python, each thread but the first has a copy
 * of its own. Finding that takes two system calls, so it is cached. */
static uintptr_t instructions_of(const struct frame *frame, const struct function *function) {
    static struct bytecode {
        uintptr_t code, instructions;
        uint32_t fingerprint;
    } bytecodes[IS_FREE_THREADED ? 1 << BYTECODE_BITS : 1];

    if (!IS_FREE_THREADED || !frame->bytecode_index) return frame->code + layout.code_instructions;
    struct bytecode *known = &bytecodes[hash_bits(frame->code + frame->bytecode_index, BYTECODE_BITS)];
    if (known->code != frame->code || known->fingerprint != function->fingerprint ||
        !is_instruction_of(frame, function, known->instructions)) {
        uintptr_t entries = read_word(frame->code + layout.code_bytecodes) + BYTECODE_ENTRIES;
        uintptr_t instructions = read_word(entries + frame->bytecode_index * sizeof entries);
        *known = (struct bytecode){frame->code, instructions, function->fingerprint};
    }
    return known->instructions;
}

/* Fills `locations` from `frames`. Returns their number, or -1. */
static int resolve_frames(void) {
    if (!read_codes(Py_MIN(depth, MAX_FRAMES))) return -1;
    int resolved = 0;
    for (int index = 0; index < depth; index++) {
        if (depth > MAX_FRAMES && index == FIRST_ROOT_FRAME - 1) {
            locations[resolved++] = 0;
            if (depth == MAX_DEPTH) break;
            index = depth - ROOT_FRAMES;
        }
        const struct frame *frame = frame_at(index);
        const struct function *function = function_at(frame->code);
        uintptr_t instructions = instructions_of(frame, function);
        if (!is_instruction_of(frame, function, instructions)) return -1;
        intptr_t offset = (intptr_t)(frame->instruction - instructions);
        /* Like tracebacks, leave out a frame that has not started and the interpreter's own trampolines. */
        if (!frame->is_generator && offset < function->first_traceable) continue;
        uint32_t line = log_definition(frame->template_line);
        uint32_t position = !index && has_unknown_line ? UNKNOWN_OFFSET : (uint32_t)Py_MAX(offset, 0);
        locations[resolved++] = line ? line : (uint64_t)function->id << 32 | position;
    }
    uint64_t marker = SITE_MARKER - callers.kind;
    if (callers.site) locations[resolved++] = marker << 32 | callers.site;
    return resolved;
}

struct call_head peek_call(uintptr_t context) {
    struct call_head call;
    uintptr_t address = peek_variable(context, call_variable);
    bool is_running = address != (uintptr_t)Py_None && peek(address, &call, sizeof call) &&
                      call.ob_base.ob_type == call_type && call.identity.id;
    return is_running ? call : (struct call_head){0};
}

struct call_identity log_call_labels(struct call_identity call) {
    return (struct call_identity){call.id, log_definition(call.labels), log_definition(call.outer_labels)};
}

/* Copies the `bytes` object with the ids of the context's span. Returns false if it has no sampled span. */
static bool peek_span(uintptr_t context, char span[BYTES_DATA + SPAN_SIZE]) {
    static const char no_span[SPAN_SIZE];
    bool is_found = peek(peek_variable(context, span_variable), span, BYTES_DATA + SPAN_SIZE) &&
                    word_at(span, OBJECT_SIZE) == SPAN_SIZE && word_at(span, OBJECT_TYPE) == (uintptr_t)&PyBytes_Type &&
                    memcmp(span + BYTES_DATA, no_span, SPAN_SIZE) != 0;
    if (is_found && !has_spans) has_spans = true;
    return is_found;
}

bool is_in_span(PyThreadState *state) {
    char span[BYTES_DATA + SPAN_SIZE];
    begin_peeking(READ_SAFELY);
    return peek_span(peek_context(state), span);
}

struct event *end_stack(enum event_kind kind, pid_t thread, uintptr_t context) {
    char span[BYTES_DATA + SPAN_SIZE];
    bool has_span = peek_span(context, span);
    uintptr_t block = peek_variable(context, labels_variable);
    struct call_head head = peek_call(context);
    struct call_identity call = log_call_labels(head.identity);
    uint32_t labels = log_definition(description_of(OBJECT_LABELS, block));
    if (labels && block == (uintptr_t)head.block) labels |= ENCLOSES_CALL;
    int count = resolve_frames();
    size_t span_size = has_span ? SPAN_SIZE : 0;
    struct event *event = count < 0 ? nullptr : log_append(kind, thread, span_size + count * sizeof *locations);
    if (!event) return nullptr;
    memcpy(event->payload, span + BYTES_DATA, span_size);
    memcpy(event->payload + span_size, locations, count * sizeof *locations);
    event->has_span = has_span;
    event->labels = labels;
    event->call = call;
    return event;
}

/* Of addresses, because the ids of functions change at each reset. */
uint64_t hash_of_sample(const struct event *event) {
    uint64_t hash = event->labels;
    for (const struct frame *frame = frames; frame < frames + Py_MIN(depth, MAX_FRAMES); frame++)
        hash = hash_bits(hash ^ hash >> 32 ^ frame->instruction, 64);
    return hash;
}

bool has_application_frame(void) {
    for (const struct frame *frame = frames; frame < frames + Py_MIN(depth, MAX_FRAMES); frame++)
        if (function_at(frame->code)->is_application) return true;
    return false;
}

void link_stacks(uint32_t site) {
    uintptr_t context = word_at(PyThreadState_Get(), layout.thread_context);
    if (!context) return;
    links[hash_bits(context, LINK_BITS)] = (struct link){context, (uintptr_t)own_frame(), site, log_generation};
}

struct stack_link swap_thread_link(PyThreadState *state, struct stack_link link) {
    struct stack_link *slot = &thread_links[hash_bits((uintptr_t)state, THREAD_LINK_BITS)], previous = {0};
    if (slot->state == state) previous = *slot;
    link.state = state;
    if (link.site || previous.site) *slot = link;
    return previous;
}

struct stack_link peek_link(PyThreadState *state, uintptr_t context) {
    struct stack_link of_task = {0}, of_thread = thread_links[hash_bits((uintptr_t)state, THREAD_LINK_BITS)];
    char bytes[BYTES_DATA + sizeof of_task];
    if (peek(peek_variable(context, link_variable), bytes, sizeof bytes) &&
        word_at(bytes, OBJECT_TYPE) == (uintptr_t)&PyBytes_Type && word_at(bytes, OBJECT_SIZE) == sizeof of_task)
        memcpy(&of_task, bytes + BYTES_DATA, sizeof of_task);
    /* A pool's job may run in a copy of a task's context, or run an event loop itself. The deeper link is newer. */
    if (state && of_task.state != state) of_task = (struct stack_link){0};
    struct stack_link link = of_thread.state == state && of_thread.depth > of_task.depth ? of_thread : of_task;
    if (!link.site) return link;
    uint64_t call = peek_call(context).identity.id;
    return link.call == (call ? call : RUN_ID) ? link : (struct stack_link){0};
}

/* A generator that yields while another thread reads its frame has no caller any more. But neither has one that
 * native code drives, so such a stack is accepted in the end. */
static bool may_be_torn(pid_t thread) {
    return depth && frame_at(depth - 1)->is_generator && thread != current_tid();
}

/* The other events are logged by a hook that the frame has called, or by a thread that waits. */
static bool may_interrupt_jit(enum event_kind kind) {
    return kind == EVENT_CPU || kind == EVENT_WALL || kind == EVENT_STALL || kind == EVENT_ALLOCATION ||
           kind == EVENT_DUMP_THREAD;
}

struct event *log_stack(enum event_kind kind, pid_t thread, PyThreadState *state, enum access access) {
    for (int reads = 1;; reads++) {
        begin_stack(access);
        uintptr_t frame = peek_innermost_frame(state), context = peek_context(state);
        has_unknown_line = may_interrupt_jit(kind) && peek_is_in_jit(state);
        const struct link *link = &links[hash_bits(context, LINK_BITS)];
        if (link->context == context && link->generation == log_generation && link->parent_frame != frame)
            callers = (struct stack_link){.site = link->site};
        else
            callers = peek_link(state, context);
        if (!add_frames_from(frame)) return nullptr;
        if (reads == MAX_READS || !may_be_torn(thread)) return end_stack(kind, thread, context);
    }
}

void stacks_reset(void) {
    reset_to_zero(functions, FUNCTION_SLOTS * sizeof *functions);
    function_count = intervals = 0;
    log_append(EVENT_RESET, 0, 0);
}

/* Once per interval. Bounds how long generated code can be mistaken for earlier code with the same fingerprint. */
void stacks_expire(void) {
    static unsigned budgeted_intervals;
    if (is_budgeted && ++budgeted_intervals % BUDGETED_INTERVALS) return;
    if (++intervals >= INTERVALS_PER_RESET) stacks_reset();
}

bool stacks_open(void) {
    return functions || (functions = map_zeroed(FUNCTION_SLOTS * sizeof *functions));
}
