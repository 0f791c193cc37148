/* Encodes the tables of a pprof profile, to the same bytes as `delivery/pprof.py`. Only the uploader calls this.
 *
 * After an error, which sets a Python exception and `has_failed`, all steps do nothing or write bytes that are dropped.
 *
 * Workers share a budget, but not profiles. One profile for all workers would encode each symbol once, but lose the
 * `process` series. An encoder in C makes the repetition cheaper than its compression.
 */
#include "pprof.h"

/* Field numbers of `perftools.profiles.Profile`. */
enum { SAMPLE_TYPE = 1, SAMPLE, MAPPING, LOCATION, FUNCTION, STRING, PERIOD_TYPE = 11 };

enum { LENGTH_DELIMITED = 2, MAX_VARINT_SIZE = 10, CACHED_FRAME_BITS = 10 };

struct buffer {
    char *data;
    size_t size, capacity;
};

/* MESSAGE is the entry of a table that is being built, and NESTED is a field of that entry. */
enum part { HEAD, LOCATIONS, FUNCTIONS, STRINGS, STACKS, MESSAGE, NESTED, PARTS };

struct encoder {
    struct buffer parts[PARTS];
    PyObject *location_indexes, *function_indexes, *string_indexes;
    PyObject *system_names, *is_own_file, *empty_string;
    bool has_own_files, has_failed;

    /* Equal frames are mostly one object, which is found here without hashing its content. */
    struct cached_frame {
        PyObject *frame;
        uint64_t id;
    } frames[1 << CACHED_FRAME_BITS];
};

static bool check(struct encoder *encoder, bool has_succeeded) {
    encoder->has_failed |= !has_succeeded;
    return !encoder->has_failed;
}

static bool check_tuple(struct encoder *encoder, PyObject *value, Py_ssize_t min_size) {
    if (encoder->has_failed) return false;
    if (PyTuple_Check(value) && Py_SIZE(value) >= min_size) return true;
    return check(encoder, PyErr_Format(PyExc_TypeError, "expected a tuple of at least %zd items", min_size));
}

static bool reserve(struct encoder *encoder, struct buffer *buffer, size_t size) {
    if (buffer->size + size <= buffer->capacity) return true;
    size_t capacity = 2 * (buffer->size + size) + 256;
    char *data = PyMem_Realloc(buffer->data, capacity);
    if (!data) return check(encoder, PyErr_NoMemory());
    buffer->data = data;
    buffer->capacity = capacity;
    return true;
}

static void put_raw(struct encoder *encoder, enum part part, const char *data, size_t size) {
    struct buffer *buffer = &encoder->parts[part];
    if (!size || !reserve(encoder, buffer, size)) return;
    memcpy(buffer->data + buffer->size, data, size);
    buffer->size += size;
}

static void put_varint(struct encoder *encoder, enum part part, uint64_t value) {
    struct buffer *buffer = &encoder->parts[part];
    if (!reserve(encoder, buffer, MAX_VARINT_SIZE)) return;
    for (; value > 0x7F; value >>= 7)
        buffer->data[buffer->size++] = (char)(value | 0x80);
    buffer->data[buffer->size++] = (char)value;
}

static void put_integer(struct encoder *encoder, enum part part, unsigned field, uint64_t value) {
    put_varint(encoder, part, field << 3);
    put_varint(encoder, part, value);
}

static void put_bytes(struct encoder *encoder, enum part part, unsigned field, const char *data, size_t size) {
    put_varint(encoder, part, field << 3 | LENGTH_DELIMITED);
    put_varint(encoder, part, size);
    put_raw(encoder, part, data, size);
}

/* Appends `content` to `part` as a field, and empties it. */
static void put_message(struct encoder *encoder, enum part part, unsigned field, enum part content) {
    put_bytes(encoder, part, field, encoder->parts[content].data, encoder->parts[content].size);
    encoder->parts[content].size = 0;
}

static uint64_t integer_of(struct encoder *encoder, PyObject *number) {
    uint64_t value = encoder->has_failed ? 0 : PyLong_AsUnsignedLongLongMask(number);
    check(encoder, value != UINT64_MAX || !PyErr_Occurred());
    return value;
}

/* Looks up the index of a key, in the order of first use. Returns whether the key was added. */
static bool intern_key(struct encoder *encoder, PyObject *indexes, PyObject *key, uint64_t *index) {
    PyObject *known = check(encoder, key) ? PyDict_GetItemWithError(indexes, key) : nullptr;
    *index = (uint64_t)(known ? PyLong_AsSsize_t(known) : PyDict_Size(indexes));
    if (known || !check(encoder, !PyErr_Occurred())) return false;
    PyObject *number = PyLong_FromUnsignedLongLong(*index);
    check(encoder, number && PyDict_SetItem(indexes, key, number) == 0);
    Py_XDECREF(number);
    return !encoder->has_failed;
}

static uint64_t string_index(struct encoder *encoder, PyObject *text) {
    uint64_t index;
    if (!intern_key(encoder, encoder->string_indexes, text, &index)) return index;
    PyObject *bytes = PyUnicode_AsEncodedString(text, nullptr, "backslashreplace"); /* UTF-8 */
    if (check(encoder, bytes)) put_bytes(encoder, STRINGS, STRING, PyBytes_AsString(bytes), (size_t)Py_SIZE(bytes));
    Py_XDECREF(bytes);
    return index;
}

static uint64_t function_id(struct encoder *encoder, PyObject *frame) {
    PyObject *system_name = PyDict_Size(encoder->system_names) ? PyDict_GetItem(encoder->system_names, frame) : nullptr;
    if (!system_name) system_name = encoder->empty_string;
    PyObject *names = PyTuple_Pack(3, PyTuple_GetItem(frame, 0), system_name, PyTuple_GetItem(frame, 1));
    uint64_t index;
    if (intern_key(encoder, encoder->function_indexes, names, &index)) {
        put_integer(encoder, MESSAGE, 1, index + 1);
        for (unsigned name = 0; name < 3; name++)
            put_integer(encoder, MESSAGE, 2 + name, string_index(encoder, PyTuple_GetItem(names, name)));
        put_message(encoder, FUNCTIONS, FUNCTION, MESSAGE);
    }
    Py_XDECREF(names);
    return index + 1;
}

static bool is_own_frame(struct encoder *encoder, PyObject *frame) {
    if (encoder->has_failed || encoder->is_own_file == Py_None) return false;
    PyObject *result = PyObject_CallFunctionObjArgs(encoder->is_own_file, PyTuple_GetItem(frame, 1), nullptr);
    bool is_own = check(encoder, result) && result == Py_True;
    Py_XDECREF(result);
    encoder->has_own_files |= is_own;
    return is_own;
}

static uint64_t location_id(struct encoder *encoder, PyObject *frame) {
    uint64_t index;
    if (intern_key(encoder, encoder->location_indexes, frame, &index) && check_tuple(encoder, frame, 3)) {
        put_integer(encoder, NESTED, 1, function_id(encoder, frame));
        put_integer(encoder, NESTED, 2, integer_of(encoder, PyTuple_GetItem(frame, 2)));
        put_integer(encoder, MESSAGE, 1, index + 1);
        if (is_own_frame(encoder, frame)) put_integer(encoder, MESSAGE, 2, 1);
        put_message(encoder, MESSAGE, 4, NESTED);
        put_message(encoder, LOCATIONS, LOCATION, MESSAGE);
    }
    return index + 1;
}

/* Appends the stack's location ids to STACKS as a C string: the varint of a positive number has no zero byte. */
static void put_stack(struct encoder *encoder, PyObject *stack) {
    if (!check_tuple(encoder, stack, 0)) return;
    for (Py_ssize_t depth = 0; depth < Py_SIZE(stack); depth++) {
        PyObject *frame = PyTuple_GetItem(stack, depth);
        struct cached_frame *cached = &encoder->frames[hash_bits((uintptr_t)frame, CACHED_FRAME_BITS)];
        if (cached->frame != frame) *cached = (struct cached_frame){frame, location_id(encoder, frame)};
        put_varint(encoder, STACKS, cached->id);
    }
    put_varint(encoder, STACKS, 0);
}

/* A value type or a label. */
static void put_pair(struct encoder *encoder, enum part part, unsigned field, PyObject *pair) {
    if (!check_tuple(encoder, pair, 2)) return;
    put_integer(encoder, NESTED, 1, string_index(encoder, PyTuple_GetItem(pair, 0)));
    put_integer(encoder, NESTED, 2, string_index(encoder, PyTuple_GetItem(pair, 1)));
    put_message(encoder, part, field, NESTED);
}

static void put_pairs(struct encoder *encoder, enum part part, unsigned field, PyObject *pairs) {
    if (!check_tuple(encoder, pairs, 0)) return;
    for (Py_ssize_t index = 0; index < Py_SIZE(pairs); index++)
        put_pair(encoder, part, field, PyTuple_GetItem(pairs, index));
}

static void put_sample(struct encoder *encoder, const char *location_ids, PyObject *labels, PyObject *values) {
    put_bytes(encoder, MESSAGE, 1, location_ids, strlen(location_ids));
    if (!check(encoder, PyList_Check(values) || PyErr_Format(PyExc_TypeError, "expected a list of values"))) return;
    for (Py_ssize_t index = 0; index < PyList_Size(values); index++)
        put_varint(encoder, NESTED, integer_of(encoder, PyList_GetItem(values, index)));
    put_message(encoder, MESSAGE, 2, NESTED);
    put_pairs(encoder, MESSAGE, 3, labels);
    put_message(encoder, HEAD, SAMPLE, MESSAGE);
}

static void put_mapping(struct encoder *encoder, PyObject *name) {
    put_integer(encoder, MESSAGE, 1, 1);
    put_integer(encoder, MESSAGE, 5, string_index(encoder, name));
    for (unsigned flag = 7; flag <= 9; flag++)
        put_integer(encoder, MESSAGE, flag, true);
    put_message(encoder, HEAD, MAPPING, MESSAGE);
}

static void put_tables(struct encoder *encoder, PyObject *samples, PyObject *sample_types, PyObject *period_type,
                       PyObject *mapping) {
    PyObject *key, *values;
    string_index(encoder, encoder->empty_string);
    for (Py_ssize_t position = 0; PyDict_Next(samples, &position, &key, &values) && check_tuple(encoder, key, 2);)
        put_stack(encoder, PyTuple_GetItem(key, 0));
    put_pairs(encoder, HEAD, SAMPLE_TYPE, sample_types);
    put_pair(encoder, HEAD, PERIOD_TYPE, period_type);
    const char *location_ids = encoder->parts[STACKS].data;
    for (Py_ssize_t position = 0; !encoder->has_failed && PyDict_Next(samples, &position, &key, &values);) {
        put_sample(encoder, location_ids, PyTuple_GetItem(key, 1), values);
        location_ids += strlen(location_ids) + 1;
    }
    if (encoder->has_own_files) put_mapping(encoder, mapping);
    for (enum part table = LOCATIONS; table <= STRINGS; table++)
        put_raw(encoder, HEAD, encoder->parts[table].data, encoder->parts[table].size);
}

PyObject *encode_tables(PyObject *arguments) {
    struct encoder encoder = {0};
    PyObject *shared_samples, *sample_types, *period_type, *mapping, *result = nullptr;
    if (!PyArg_ParseTuple(arguments, "O!OOO!OU", &PyDict_Type, &shared_samples, &sample_types, &period_type,
                          &PyDict_Type, &encoder.system_names, &encoder.is_own_file, &mapping))
        return nullptr;
    PyObject *samples = PyDict_Copy(shared_samples); /* other threads may run during `is_own_file` */
    if (samples && (encoder.empty_string = PyUnicode_FromString("")) && (encoder.location_indexes = PyDict_New()) &&
        (encoder.function_indexes = PyDict_New()) && (encoder.string_indexes = PyDict_New())) {
        put_tables(&encoder, samples, sample_types, period_type, mapping);
        const struct buffer *encoded = &encoder.parts[HEAD];
        if (!encoder.has_failed) result = PyBytes_FromStringAndSize(encoded->data, (Py_ssize_t)encoded->size);
    }
    for (enum part part = HEAD; part < PARTS; part++)
        PyMem_Free(encoder.parts[part].data);
    Py_XDECREF(encoder.string_indexes);
    Py_XDECREF(encoder.function_indexes);
    Py_XDECREF(encoder.location_indexes);
    Py_XDECREF(encoder.empty_string);
    Py_XDECREF(samples);
    return result;
}
