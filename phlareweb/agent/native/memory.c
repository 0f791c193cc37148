/* Samples the allocations of Python's three allocators, NumPy's and C's, and notices when a sampled block is freed.
 *
 * A block that grows counts only the added bytes, because `text += part` reallocates the whole string for each part.
 */
#include "memory.h"

#include "interposition.h"
#include "stacks.h"

#include <dlfcn.h>

/* The mean distance between two samples, in bytes. Larger blocks are all recorded, with their exact size. */
#define MIN_DISTANCE ((int64_t)256 << 10)
/* The C allocator about doubles the bytes that a web application allocates, and the samples are most of the cost. */
#define MIN_DISTANCE_WITH_C (2 * MIN_DISTANCE)
#define MAX_DISTANCE ((int64_t)1 << 40)
/* Within an interval, the distance doubles after this many samples. That bounds the cost at any allocation rate. */
#define SAMPLES_PER_DOUBLING 256
#define BUCKET_BITS 16
#define FILTER_BITS 5 /* select one of the 32 bits of a bucket's filter */
#define MAX_BLOCKS (1 << 20)
/* The sizes of recent blocks of at least MIN_CACHED_SIZE bytes are cached, for when they are reallocated. */
#define SIZE_CACHE_BITS 12
#define MIN_CACHED_SIZE 513
#define SIZE_BITS 32
/* A block that shrinks by less than this fraction retains its size. */
#define SHRINK_DIVISOR 64
#define HANDOVER_BYTES (32 * 1024) /* more than a thread state */
#define MAX_HANDOVER_NS (500 * MILLISECOND)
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
    /* A Bloom filter of each bucket's addresses. It is read without the lock, so that most frees cost one load. */
    _Atomic uint32_t filters[1 << BUCKET_BITS];
    uint32_t buckets[1 << BUCKET_BITS];
    uint32_t used, unused; /* the highest index so far, and the head of the free list */
    struct { void *address; size_t size; uint32_t next; } blocks[MAX_BLOCKS];
};

static THREAD_LOCAL bool is_in_allocator;
static THREAD_LOCAL struct { int64_t remaining, distance; } countdown;
static _Atomic int64_t distance = MIN_DISTANCE;
static int samples;
/* Set once every library calls the C hooks. A block whose `free` is not seen would look like a leak. */
static atomic_bool samples_c_allocator;
static struct table *table;
static _Atomic uint64_t cached_sizes[1 << SIZE_CACHE_BITS]; /* the low bits of the address, and the size */
static struct allocator originals[PYTHON_DOMAINS + 1];

static size_t bucket_of(void *address) { return hash_bits((uintptr_t)address, BUCKET_BITS); }

static uint32_t filter_bit(void *address) {
    return (uint32_t)1 << hash_bits((uintptr_t)address, BUCKET_BITS + FILTER_BITS) % (1 << FILTER_BITS);
}

static inline bool may_be_sampled(void *address) {
    uint32_t filter = atomic_load_explicit(&table->filters[bucket_of(address)], memory_order_relaxed);
    return filter && filter & filter_bit(address);
}

static void cache_size(void *address, size_t size) {
    uint64_t entry = size >> SIZE_BITS ? 0 : (uint64_t)address << SIZE_BITS | size;
    atomic_store_explicit(&cached_sizes[hash_bits((uintptr_t)address, SIZE_CACHE_BITS)], entry, memory_order_relaxed);
}

/* Returns 0 if the size is unknown. */
static size_t cached_size(void *address) {
    uint64_t entry = cached_sizes[hash_bits((uintptr_t)address, SIZE_CACHE_BITS)] ^ (uint64_t)address << SIZE_BITS;
    return entry >> SIZE_BITS ? 0 : entry;
}

/* Returns the bytes that an allocation represents, or 0 if it is not sampled. */
static inline int64_t sampled_bytes(size_t size) {
    int64_t mean = atomic_load_explicit(&distance, memory_order_relaxed), bytes = 0;
    if ((int64_t)size >= mean) return (int64_t)size;
    /* A countdown starts at a random point, so that short threads are sampled fairly. */
    if (countdown.distance != mean) countdown.remaining = (int64_t)((double)mean * random_fraction());
    countdown.distance = mean;
    for (countdown.remaining -= (int64_t)size; countdown.remaining < 0; bytes += mean)
        countdown.remaining += jittered(mean);
    return bytes;
}

/* The next four need the lock. */

static void link_block(uint32_t index, void *address, size_t size) {
    table->blocks[index].address = address;
    table->blocks[index].size = size;
    table->blocks[index].next = table->buckets[bucket_of(address)];
    table->buckets[bucket_of(address)] = index;
    table->filters[bucket_of(address)] |= filter_bit(address);
}

/* Returns the block's index, or 0. Call this before the block is freed: another thread may then get its address. */
static uint32_t unlink_block(void *address) {
    uint32_t *first = &table->buckets[bucket_of(address)], *link = first;
    while (*link && table->blocks[*link].address != address) link = &table->blocks[*link].next;
    uint32_t index = *link, filter = 0;
    if (!index) return 0;
    *link = table->blocks[index].next;
    for (uint32_t other = *first; other; other = table->blocks[other].next)
        filter |= filter_bit(table->blocks[other].address);
    table->filters[bucket_of(address)] = filter;
    return index;
}

static void log_shrink(uint32_t index, size_t size) {
    struct event *event = log_append(EVENT_SHRINK, 0, 0);
    if (!event) return;
    event->reference = index;
    event->value = (int64_t)size;
    event->count = (int64_t)table->blocks[index].size;
}

/* `index` is that of the block if it has been sampled before, or else 0. */
static void log_allocation(PyThreadState *state, uint32_t index, void *address, size_t size, int64_t bytes) {
    if (++samples % SAMPLES_PER_DOUBLING == 0 && distance < MAX_DISTANCE) distance = 2 * distance;
    struct event *event = log_stack(EVENT_ALLOCATION, current_tid(), state, READ_SAFELY);
    if (!event) return;
    event->value = bytes;
    event->reference = index;
    if (index) return;
    event->count = round_randomly((double)bytes / (double)size);
    if ((index = table->unused)) table->unused = table->blocks[index].next;
    else if (table->used + 1 < MAX_BLOCKS) index = ++table->used;
    if ((event->reference = index)) link_block(index, address, size);
}

static __attribute__((noinline)) void record_allocation(uint32_t index, void *address, size_t size, int64_t bytes) {
    int saved_errno = errno;
    PyThreadState *state = PyGILState_GetThisThreadState(); /* NULL in a library's own thread */
    if (log_lock_if_safe()) {
        if (is_recording) log_allocation(state, index, address, size, bytes);
        log_unlock();
    }
    errno = saved_errno;
}

static inline void *allocated(void *address, size_t size) {
    if (!address || !is_recording) return address;
    if (size >= MIN_CACHED_SIZE) cache_size(address, size);
    int64_t bytes = sampled_bytes(size);
    if (bytes) record_allocation(0, address, size, bytes);
    return address;
}

static void *resize(const struct allocator *allocator, void *context, void *block, size_t size) {
    uint32_t index = 0, generation = log_generation;
    if (may_be_sampled(block) && log_lock_if_safe()) {
        index = unlink_block(block);
        log_unlock();
    }
    size_t old_size = index ? table->blocks[index].size : cached_size(block);
    void *result = allocator->realloc(context, block, size), *address = result ? result : block;
    if (!result || (size < old_size && old_size - size < old_size / SHRINK_DIVISOR)) size = old_size;
    if (index) {
        log_lock();
        if (generation != log_generation) index = 0; /* the table was reset meanwhile */
        if (index && size < old_size) log_shrink(index, size);
        if (index) link_block(index, address, size);
        log_unlock();
    }
    cache_size(address, size);
    int64_t bytes = size > old_size && is_recording ? sampled_bytes(size - old_size) : 0;
    if (bytes) record_allocation(index, address, size, bytes);
    return result;
}

static __attribute__((noinline)) void record_free(void *address) {
    if (!log_lock_if_safe()) return;
    uint32_t index = unlink_block(address);
    if (index) {
        log_shrink(index, 0);
        table->blocks[index].next = table->unused;
        table->unused = index;
    }
    log_unlock();
}

static inline void forget(void *address) {
    if (may_be_sampled(address)) record_free(address);
}

/* The previous size of a small block is unknown, so it is treated as freed and allocated again. */
static void *reallocate(const struct allocator *allocator, void *context, void *block, size_t size) {
    if (size >= 2 * MIN_CACHED_SIZE && block) return resize(allocator, context, block, size);
    forget(block);
    return allocated(allocator->realloc(context, block, size), size);
}

/* One allocator calls another for large blocks. Only the outer call counts. */
#define OUTERMOST(plain, recorded)     \
    if (is_in_allocator) return plain; \
    is_in_allocator = true;            \
    void *result = recorded;           \
    is_in_allocator = false;           \
    return result
#define ALLOCATE(call, size) OUTERMOST(call, allocated(call, size))

/* The hooks keep the original's context, so a thread that allocates while they are installed sees a valid pair. */
#define HOOKS(n)                                                                                                       \
    static void *malloc_##n(void *context, size_t size) { ALLOCATE(originals[n].malloc(context, size), size); }        \
    static void *calloc_##n(void *context, size_t count, size_t size) {                                                \
        ALLOCATE(originals[n].calloc(context, count, size), count * size);                                             \
    }                                                                                                                  \
    static void *realloc_##n(void *context, void *block, size_t size) {                                                \
        OUTERMOST(originals[n].realloc(context, block, size), reallocate(&originals[n], context, block, size));        \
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

/* The C allocator: libc's, or a preloaded one. Its hooks run in any thread, with or without the GIL or a thread state,
 * and also after the interpreter's finalization. */
static struct {
    void *(*malloc)(size_t size);
    void *(*calloc)(size_t count, size_t size);
    void *(*realloc)(void *block, size_t size);
    void (*free)(void *block);
    int (*posix_memalign)(void **block, size_t alignment, size_t size);
    void *(*aligned_alloc)(size_t alignment, size_t size);
    void *(*memalign)(size_t alignment, size_t size);
    void *(*valloc)(size_t size);
} c_allocator;

/* Discards what is known about an earlier block at the address of a new one. That block may have been freed unseen: by
 * jemalloc's `sdallocx`, or through a pointer to `free` that was copied before the hooks were installed. */
static inline void *reused(void *address) {
    forget(address);
    if (cached_size(address)) cache_size(address, 0);
    return address;
}

#define C_ALLOCATE(call, size)             \
    if (!samples_c_allocator) return call; \
    OUTERMOST(call, allocated(reused(call), size))

static void *c_malloc(size_t size) { C_ALLOCATE(c_allocator.malloc(size), size); }

static void *c_calloc(size_t count, size_t size) { C_ALLOCATE(c_allocator.calloc(count, size), count * size); }

static void *c_valloc(size_t size) { C_ALLOCATE(c_allocator.valloc(size), size); }

static void *c_memalign(size_t alignment, size_t size) { C_ALLOCATE(c_allocator.memalign(alignment, size), size); }

static void *c_aligned_alloc(size_t alignment, size_t size) {
    C_ALLOCATE(c_allocator.aligned_alloc(alignment, size), size);
}

static int c_posix_memalign(void **block, size_t alignment, size_t size) {
    if (!samples_c_allocator || is_in_allocator) return c_allocator.posix_memalign(block, alignment, size);
    is_in_allocator = true;
    int error = c_allocator.posix_memalign(block, alignment, size);
    if (!error) allocated(reused(*block), size);
    is_in_allocator = false;
    return error;
}

static void *call_c_realloc(void *Py_UNUSED(context), void *block, size_t size) {
    void *result = c_allocator.realloc(block, size);
    return reused(result); /* `reallocate` has unlinked `block`, and has read its size */
}

static void *c_realloc(void *block, size_t size) {
    static const struct allocator allocator = {.realloc = call_c_realloc};
    if (!samples_c_allocator) return c_allocator.realloc(block, size);
    OUTERMOST(c_allocator.realloc(block, size), reallocate(&allocator, NULL, block, size));
}

static void c_free(void *block) {
    forget(block);
    c_allocator.free(block);
}

#define INTERPOSER(name) {#name, (void *)c_##name, (void **)&c_allocator.name}

bool hook_c_allocator(void) {
    static const struct interposer interposers[] = {
        INTERPOSER(malloc), INTERPOSER(calloc), INTERPOSER(realloc), INTERPOSER(free), INTERPOSER(posix_memalign),
        INTERPOSER(aligned_alloc), INTERPOSER(memalign), INTERPOSER(valloc), {NULL, NULL, NULL},
    };
    static bool has_tried;
    static int error = EINVAL;
    if (table && !has_tried) {
        has_tried = true;
        samples_c_allocator = interpose(interposers);
        error = errno;
    }
    errno = error;
    return samples_c_allocator;
}

void memory_reset(void) {
    if (table) reset_to_zero(table, sizeof *table);
    countdown.distance = 0;
}

void renew_allocation_budget(void) {
    samples = 0;
    distance = samples_c_allocator ? MIN_DISTANCE_WITH_C : MIN_DISTANCE;
}

static struct {
    struct allocator original;
    _Atomic(void *) block;
    _Atomic pid_t receiver;
} handover;

static void *calloc_or_hand_over(void *context, size_t count, size_t size) {
    bool is_wanted = handover.receiver == current_tid() && count * size <= HANDOVER_BYTES;
    void *block = is_wanted ? atomic_exchange(&handover.block, NULL) : NULL;
    return block ? block : handover.original.calloc(context, count, size);
}

void accept_handover(void) { handover.receiver = current_tid(); }

bool start_with_handover(struct hidden_thread *thread, void *(*function)(void *), atomic_bool *is_ready) {
    void (*get)(int domain, struct allocator *) = dlsym(RTLD_DEFAULT, "PyMem_GetAllocator");
    void (*set)(int domain, struct allocator *) = dlsym(RTLD_DEFAULT, "PyMem_SetAllocator");
    if (!get || !set) return start_hidden_thread(thread, function);
    get(0, &handover.original);
    /* Only one pointer changes, so threads without the GIL may allocate meanwhile. */
    struct allocator raw = handover.original;
    handover.receiver = 0;
    handover.block = raw.calloc(raw.context, 1, HANDOVER_BYTES);
    raw.calloc = calloc_or_hand_over;
    set(0, &raw);
    bool has_started = start_hidden_thread(thread, function);
    int error = errno;
    int64_t deadline = read_clock(CLOCK_MONOTONIC) + MAX_HANDOVER_NS;
    while (has_started && handover.block && !*is_ready && read_clock(CLOCK_MONOTONIC) < deadline)
        nanosleep(&(struct timespec){0, 50 * MICROSECOND}, NULL);
    set(0, &handover.original);
    raw.free(raw.context, atomic_exchange(&handover.block, NULL));
    errno = error;
    return has_started;
}
