/* Samples the allocations of Python's three allocators and of NumPy's, and notices when a sampled block is freed. */
#include "native.h"

#include <dlfcn.h>

/* One sample per so many bytes on average. Larger blocks are all recorded, with their exact size. */
#define INTERVAL ((int64_t)256 << 10)
#define BUCKETS (1 << 16)
#define MAX_BLOCKS (1 << 20)
#define PYTHON_DOMAINS 3
#define NUMPY_DEFAULT_HANDLER 306 /* the index of PyDataMem_DefaultHandler in NumPy's C API */

/* PyMemAllocatorEx, which is public but not in the stable ABI. */
struct allocator {
    void *context;
    void *(*malloc)(void *context, size_t size);
    void *(*calloc)(void *context, size_t count, size_t size);
    void *(*realloc)(void *context, void *block, size_t size);
    void (*free)(void *context, void *block);
};

/* NumPy's PyDataMem_Handler. Its `free` takes the size as a third argument. */
struct numpy_handler {
    char name[127];
    uint8_t version;
    struct allocator allocator;
};

/* The sampled blocks that are in use: a hash table with chaining. Index 0 of `blocks` means none. */
struct table {
    _Atomic uint32_t buckets[BUCKETS]; /* read without the lock, so that most frees cost one load */
    uint32_t used, unused;             /* the highest index so far, and the head of the free list */
    struct { void *address; uint32_t next; } blocks[MAX_BLOCKS];
};

THREAD_LOCAL bool is_in_profiler;

static THREAD_LOCAL int64_t bytes_until_sample;
static THREAD_LOCAL bool has_countdown;
static struct table *table;
static struct allocator originals[PYTHON_DOMAINS + 1];

static _Atomic uint32_t *bucket_of(void *address) {
    return &table->buckets[(uintptr_t)address * 0x9E3779B97F4A7C15 >> 48];
}

static void log_allocation(void *address, size_t size, int64_t bytes) {
    int saved_errno = errno;
    log_lock();
    uint32_t index = table->unused ? table->unused : table->used + 1;
    struct event *event = log_stack(EVENT_ALLOCATION, current_tid(), PyGILState_GetThisThreadState(), MAX_FRAMES);
    if (event) {
        event->value = bytes;
        event->count = round_randomly((double)bytes / (double)size);
    }
    if (event && index < MAX_BLOCKS) {
        if (table->unused) table->unused = table->blocks[index].next;
        else table->used = index;
        table->blocks[index].address = address;
        table->blocks[index].next = *bucket_of(address);
        *bucket_of(address) = index;
        event->detail = (uintptr_t)address;
    }
    log_unlock();
    errno = saved_errno;
}

static void *allocated(void *address, size_t size) {
    if (!address || !size || !is_recording) return address;
    int64_t bytes = (int64_t)size;
    if (bytes < INTERVAL) {
        if ((bytes_until_sample -= bytes) >= 0) return address;
        /* A thread starts at a random point of an interval, so that short threads are sampled fairly. */
        if (!has_countdown) bytes_until_sample += (int64_t)(INTERVAL * random_fraction());
        has_countdown = true;
        for (bytes = 0; bytes_until_sample < 0; bytes += INTERVAL)
            bytes_until_sample += (int64_t)(INTERVAL * (0.5 + random_fraction()));
    }
    if (bytes) log_allocation(address, size, bytes);
    return address;
}

/* Call this before the block is freed: afterwards another thread may get the same address. */
static void forget(void *address) {
    if (!atomic_load_explicit(bucket_of(address), memory_order_relaxed)) return;
    int saved_errno = errno;
    log_lock();
    uint32_t index = *bucket_of(address), previous = 0;
    while (index && table->blocks[index].address != address) previous = index, index = table->blocks[index].next;
    if (index) {
        if (previous) table->blocks[previous].next = table->blocks[index].next;
        else *bucket_of(address) = table->blocks[index].next;
        table->blocks[index].next = table->unused;
        table->unused = index;
        struct event *event = log_append(EVENT_FREE, 0, 0);
        if (event) event->detail = (uintptr_t)address;
    }
    log_unlock();
    errno = saved_errno;
}

/* One allocator calls another for large blocks. Only the outer call counts. */
#define OUTERMOST(call, size)                \
    if (is_in_profiler) return call;         \
    is_in_profiler = true;                   \
    void *result = allocated(call, size);    \
    is_in_profiler = false;                  \
    return result

/* The hooks keep the original's context, so a thread that allocates while they are installed sees a valid pair. */
#define HOOKS(n)                                                                                                       \
    static void *malloc_##n(void *context, size_t size) { OUTERMOST(originals[n].malloc(context, size), size); }       \
    static void *calloc_##n(void *context, size_t count, size_t size) {                                                \
        OUTERMOST(originals[n].calloc(context, count, size), count * size);                                            \
    }                                                                                                                  \
    static void *realloc_##n(void *context, void *block, size_t size) {                                                \
        forget(block);                                                                                                 \
        OUTERMOST(originals[n].realloc(context, block, size), size);                                                   \
    }
#define PYTHON_HOOKS(n)                                \
    HOOKS(n)                                           \
    static void free_##n(void *context, void *block) { \
        forget(block);                                 \
        originals[n].free(context, block);             \
    }
PYTHON_HOOKS(0)
PYTHON_HOOKS(1)
PYTHON_HOOKS(2)
HOOKS(3)

static void free_3(void *context, void *block, size_t size) {
    forget(block);
    ((void (*)(void *, void *, size_t))(void (*)(void))originals[3].free)(context, block, size);
}

#define HOOKED(n)                                                                 \
    (struct allocator){originals[n].context, malloc_##n, calloc_##n, realloc_##n, \
                       (void (*)(void *, void *))(void (*)(void))free_##n}

bool hook_python_allocators(void) {
    void (*get)(int domain, struct allocator *) = dlsym(RTLD_DEFAULT, "PyMem_GetAllocator");
    void (*set)(int domain, struct allocator *) = dlsym(RTLD_DEFAULT, "PyMem_SetAllocator");
    if (table) return true;
    if (!get || !set || !(table = map_zeroed(sizeof *table))) return false;
    for (int domain = 0; domain < PYTHON_DOMAINS; domain++) get(domain, &originals[domain]);
    set(0, &HOOKED(0));
    set(1, &HOOKED(1));
    set(2, &HOOKED(2));
    return true;
}

/* PyDataMem_SetHandler would affect only the current context, so the default handler itself is changed. */
bool hook_numpy_allocator(PyObject *api_capsule) {
    if (originals[3].malloc) return true;
    PyObject ***api = table ? PyCapsule_GetPointer(api_capsule, NULL) : NULL;
    struct numpy_handler *handler = api ? PyCapsule_GetPointer(*api[NUMPY_DEFAULT_HANDLER], "mem_handler") : NULL;
    if (!handler || handler->version != 1) return false;
    originals[3] = handler->allocator;
    handler->allocator = HOOKED(3);
    return true;
}

void memory_reset(void) {
    if (table) reset_to_zero(table, sizeof *table);
    has_countdown = false;
    bytes_until_sample = 0;
}
