/* Definitions: labels, SQL statements and template lines, which Python serializes once and events refer to by id.
 *
 * A definition is logged when an event first uses it, so a fork logs only the few that it needs.
 */
#include "definitions.h"

#include "interpreter.h"
#include "log.h"

enum { ID_BITS = 18, MAX_PROBES = 32 };

constexpr uint64_t ID_MASK = ((uint64_t)1 << ID_BITS) - 1;

static struct definition {
    const char *data;
    uint32_t size, logged_in;
} *definitions;

static _Atomic uint32_t count; /* grows after the definition is written, because the sampler reads without the GIL */

/* The definition that describes the object at an address. An entry packs both, so readers need no lock. Entries are not
 * removed: the next object of that kind at the address replaces them. */
static struct descriptions {
    int bits;
    _Atomic uint64_t *entries;
} tables[OBJECT_KINDS] = {
    [OBJECT_LABELS] = {13, nullptr},
    [OBJECT_TEMPLATE] = {17, nullptr},
};

bool definitions_open(void) {
    for (struct descriptions *table = tables; table < tables + OBJECT_KINDS; table++)
        if (!table->entries && !(table->entries = map_zeroed(sizeof *table->entries << table->bits))) return false;
    return definitions || (definitions = map_zeroed(sizeof *definitions << ID_BITS));
}

uint32_t define(PyObject *bytes) {
    if (count == ID_MASK) return 0;
    const char *data = PyBytes_AsString(Py_NewRef(bytes));
    definitions[count + 1] = (struct definition){data, (uint32_t)PyBytes_Size(bytes), 0};
    return ++count;
}

uint32_t log_definition(uint32_t id) {
    if (!id || id > count) return 0; /* a sample may have read it from freed memory */
    struct definition *definition = &definitions[id];
    if (definition->logged_in == log_generation) return id;
    struct event *event = log_bytes(EVENT_DEFINITION, 0, definition->data, definition->size);
    if (!event) return 0;
    event->reference = id;
    definition->logged_in = log_generation;
    return id;
}

static uint64_t key_of(uintptr_t address) {
    return (uint64_t)address >> 3 << ID_BITS;
}

/* Returns the entry of an address, or else a free one, or else the one to evict. */
static _Atomic uint64_t *entry_for(const struct descriptions *table, uintptr_t address) {
    uint64_t first = hash_bits(address, table->bits), mask = ((uint64_t)1 << table->bits) - 1;
    for (uint64_t slot = first; slot < first + MAX_PROBES; slot++) {
        uint64_t entry = table->entries[slot & mask];
        if (!entry || (entry & ~ID_MASK) == key_of(address)) return &table->entries[slot & mask];
    }
    return &table->entries[first];
}

void describe(enum object_kind kind, const void *object, uint32_t id) {
    *entry_for(&tables[kind], (uintptr_t)object) = key_of((uintptr_t)object) | (id & ID_MASK);
}

uint32_t description_of(enum object_kind kind, uintptr_t address) {
    uint64_t entry = address ? *entry_for(&tables[kind], address) : 0;
    return (entry & ~ID_MASK) == key_of(address) ? (uint32_t)(entry & ID_MASK) : 0;
}

bool look_up_id(PyObject *ids, PyObject *value, uint32_t *id) {
    PyObject *found = Py_XNewRef(PyDict_GetItemWithError(ids, value));
    if (!found && !PyErr_Occurred()) found = PyObject_GetItem(ids, value); /* calls __missing__ */
    *id = found ? (uint32_t)PyLong_AsUnsignedLongMask(found) : 0;
    Py_XDECREF(found);
    return found || ignore_error();
}
