/* Counts SQL queries. A stack that issues queries, a site, is logged once and then recognized by its fingerprint.
 *
 * Frames are read directly. That is safe here: the thread holds the GIL, and the offsets were verified at the start.
 */
#include "queries.h"

#include "definitions.h"
#include "stacks.h"

enum { SITE_BITS = 14, SITE_SLOTS = 1 << SITE_BITS, MAX_SITES = SITE_SLOTS / 2 /* as in `decoding/events.py` */ };

static struct site {
    uint64_t fingerprint;
    uint32_t id;
} *sites;

static uint32_t site_count, last_id, generation;
/* By address. Fingerprints are made of addresses, and these references keep those from being reused. */
static PyObject *pinned_code;
static PyObject *statement_ids, *awaiting_variable;

bool queries_open(PyObject *ids, PyObject *awaiting) {
    statement_ids = Py_NewRef(ids);
    awaiting_variable = Py_NewRef(awaiting);
    if (!sites && !(sites = map_zeroed(SITE_SLOTS * sizeof *sites))) return PyErr_NoMemory();
    return (pinned_code = PyDict_New());
}

static const char *caller_of(const char *frame) {
    do
        frame = (const char *)word_at(frame, layout.frame_previous);
    while (frame && frame[layout.frame_owner] >= OWNED_BY_INTERPRETER);
    return frame;
}

/* Instructions are stored inside their code object, so an instruction's address determines function and line. */
static uint64_t fingerprint_of(const char *frame) {
    uint64_t hash = 0;
    for (; frame; frame = caller_of(frame)) {
        uint32_t line = template_line_of(frame);
        hash = hash_bits(hash ^ (line ? line : word_at(frame, layout.frame_instruction)), 64);
        hash ^= hash >> 32;
    }
    return hash;
}

static void pin_code(const char *frame) {
    for (; frame; frame = caller_of(frame)) {
        PyObject *code = (PyObject *)reference_at(frame, layout.frame_code), *address = PyLong_FromVoidPtr(code);
        if (address && !PyDict_GetItem(pinned_code, address) && PyDict_SetItem(pinned_code, address, code) == 0) {
            log_lock();
            forget_function((uintptr_t)code); /* the entry may be that of freed code at the same address */
            log_unlock();
        }
        Py_XDECREF(address);
        PyErr_Clear();
    }
}

/* Call this before reading any frame: freeing code objects can run the program's callbacks. */
static void evict_sites(void) {
    if (generation == log_generation && site_count < MAX_SITES) return;
    reset_to_zero(sites, SITE_SLOTS * sizeof *sites);
    generation = log_generation;
    site_count = 0;
    PyDict_Clear(pinned_code);
}

static struct stack_link own_link(void) {
    PyThreadState *state = PyThreadState_Get();
    log_lock();
    begin_peeking(READ_DIRECTLY);
    struct stack_link link = peek_link(state, peek_context(state));
    log_unlock();
    return link;
}

static uint32_t site_of(const char *frame, struct stack_link link) {
    uint64_t fingerprint = fingerprint_of(frame) + LINK_KINDS * (uint64_t)link.site + link.kind,
             slot = fingerprint % SITE_SLOTS;
    while (sites[slot].id && sites[slot].fingerprint != fingerprint)
        slot = (slot + 1) % SITE_SLOTS;
    if (sites[slot].id) return sites[slot].id;
    pin_code(frame);
    log_lock();
    begin_stack(READ_DIRECTLY);
    add_link(link);
    struct event *event = add_frames_from((uintptr_t)frame) ? end_stack(EVENT_SITE, 0, 0) : nullptr;
    if (event) {
        event->reference = ++last_id;
        sites[slot] = (struct site){fingerprint, last_id};
        site_count++;
    }
    log_unlock();
    return sites[slot].id;
}

static uint32_t site_of_caller(struct stack_link link) {
    const char *frame = own_frame();
    return frame ? site_of(caller_of(frame), link) : 0;
}

uint32_t calling_site(void) {
    if (!is_recording) return 0;
    evict_sites();
    return site_of_caller(own_link());
}

static uint32_t awaiting_site(PyObject *suspended) {
    if (Py_TYPE(suspended) == python.frame_type)
        return site_of((const char *)word_at(suspended, FRAME_OBJECT_FRAME), own_link());
    PyObject *value = nullptr;
    python.get_variable(awaiting_variable, nullptr, &value);
    uint32_t site = value && PyLong_CheckExact(value) ? (uint32_t)PyLong_AsUnsignedLongMask(value) : 0;
    Py_XDECREF(value);
    return site;
}

bool count_query(int64_t start_ns, PyObject *statement, PyObject *suspended, PyObject *outcome) {
    if (!is_recording) return true;
    int64_t duration_ns = read_clock(CLOCK_MONOTONIC) - start_ns;
    uint32_t text = 0, outcome_id = 0;
    if (statement != Py_None && !look_up_id(statement_ids, statement, &text)) return false;
    if (outcome != Py_None && !look_up_id(statement_ids, outcome, &outcome_id)) return false;
    evict_sites();
    uint64_t callers = awaiting_site(suspended), site = site_of_caller(callers ? (struct stack_link){0} : own_link());
    log_lock();
    text = log_definition(text);
    outcome_id = log_definition(outcome_id);
    begin_stack(READ_DIRECTLY);
    struct event *event = end_stack(EVENT_QUERY, 0, peek_context(PyThreadState_Get()));
    if (event) {
        event->value = duration_ns;
        event->count = (int64_t)outcome_id << 32 | text;
        event->reference = callers << 32 | site;
    }
    log_unlock();
    return true;
}
