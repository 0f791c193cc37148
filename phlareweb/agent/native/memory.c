/* Samples the allocations of Python's three allocators, NumPy's and C's, and notices when a sampled block is freed.
 *
 * Invariant: the expected samples of a block add up to its size. A block that grows counts only the added bytes,
 * because `text += part` reallocates the whole string for each part. If its previous size is unknown, it counts as
 * freed and allocated again. Which of the two applies must not depend on whether the block has samples.
 */
#include "memory.h"

#include "blocks.h"
#include "free_lists.h"
#include "interposition.h"
#include "stacks.h"

#include <dlfcn.h>

/* The mean distance between two samples, in bytes. Larger blocks are all recorded, with their exact size. */
constexpr int64_t MIN_DISTANCE = 256 << 10;
/* The C allocator about doubles the bytes that a web application allocates, and the samples are most of the cost. */
constexpr int64_t MIN_DISTANCE_WITH_C = 2 * MIN_DISTANCE;
constexpr int64_t MAX_DISTANCE = (int64_t)1 << 40;
/* Within an interval, the distance doubles after this many samples. That bounds the cost at any allocation rate. */
constexpr int SAMPLES_PER_DOUBLING = 256;
/* Blocks of this size are tracked even without a sample, so that their size is always known. */
constexpr size_t MIN_TRACKED_SIZE = MIN_DISTANCE;
/* Python's own allocator serves blocks up to this size from its pools, without calling another allocator. */
constexpr size_t MAX_POOLED_SIZE = 512;
constexpr size_t SIZE_CLASS_BYTES = 8;
/* The sizes of recent blocks of at least MIN_CACHED_SIZE bytes are cached, for when they are reallocated. */
constexpr int SIZE_CACHE_BITS = 12;
constexpr size_t MIN_CACHED_SIZE = MAX_POOLED_SIZE + 1;
constexpr int SIZE_BITS = 32;
/* A block that shrinks by less than this fraction retains its size. */
constexpr int SHRINK_DIVISOR = 64;
constexpr size_t HANDOVER_BYTES = 32 * 1024; /* more than a thread state */
constexpr int64_t MAX_HANDOVER_NS = 500 * MILLISECOND;
constexpr int PYTHON_DOMAINS = 3;
constexpr int NUMPY_DEFAULT_HANDLER = 306; /* the index of PyDataMem_DefaultHandler in NumPy's C API */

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

/* The bytes until the next sample, and the mean with which they were drawn. All zeros make it start again. */
struct countdown {
    _Atomic int64_t remaining, distance;
};

struct budget {
    _Atomic int64_t distance;
    int samples; /* in this interval */
};

#define LOAD(variable) atomic_load_explicit(&(variable), memory_order_relaxed)
#define STORE(variable, value) atomic_store_explicit(&(variable), value, memory_order_relaxed)

static THREAD_LOCAL bool is_in_allocator;
static THREAD_LOCAL struct countdown thread_countdown;
/* Objects have a countdown per size, which the GIL protects. The samples of a leak are then evenly spaced, instead of
 * being left to chance among those of garbage with other sizes. */
static struct countdown object_countdowns[MAX_POOLED_SIZE / SIZE_CLASS_BYTES];
/* Large buffers can be allocated much faster than objects, and must not thin out their samples. */
static struct budget object_budget = {.distance = MIN_DISTANCE}, other_budget = {.distance = MIN_DISTANCE};
/* Set once every library calls the C hooks. A block whose `free` is not seen would look like a leak. */
static atomic_bool samples_c_allocator;
static size_t max_pooled_size; /* 0 if PYTHONMALLOC or another tool has replaced the allocator */
static _Atomic uint64_t cached_sizes[1 << SIZE_CACHE_BITS]; /* the low bits of the address, and the size */
static struct allocator originals[PYTHON_DOMAINS + 1];

static void cache_size(void *address, size_t size) {
    uint64_t entry = size >> SIZE_BITS ? 0 : (uint64_t)address << SIZE_BITS | size;
    atomic_store_explicit(&cached_sizes[hash_bits((uintptr_t)address, SIZE_CACHE_BITS)], entry, memory_order_relaxed);
}

/* Returns 0 if the size is unknown. */
static size_t cached_size(void *address) {
    uint64_t entry = cached_sizes[hash_bits((uintptr_t)address, SIZE_CACHE_BITS)] ^ (uint64_t)address << SIZE_BITS;
    return entry >> SIZE_BITS ? 0 : entry;
}

/* Returns the bytes from a random point of a long run to its next sample, so that short threads are sampled fairly.
 * Such a point falls into an interval with a probability that is proportional to the interval's length. */
static int64_t first_interval(int64_t mean) {
    double longest = 1.5 * (double)mean, interval;
    do
        interval = (double)jittered(mean);
    while (interval < longest * random_fraction());
    return (int64_t)(interval * random_fraction());
}

static inline struct budget *budget_of(const struct countdown *countdown) {
    return countdown == &thread_countdown ? &other_budget : &object_budget;
}

/* Returns the bytes that an allocation represents, or 0 if it is not sampled. */
static inline int64_t sampled_bytes(struct countdown *countdown, size_t size) {
    int64_t mean = LOAD(budget_of(countdown)->distance), bytes = 0;
    if ((int64_t)size >= mean) return (int64_t)size;
    int64_t remaining = LOAD(countdown->distance) == mean ? LOAD(countdown->remaining) : first_interval(mean);
    for (remaining -= (int64_t)size; remaining < 0; bytes += mean)
        remaining += jittered(mean);
    STORE(countdown->remaining, remaining);
    STORE(countdown->distance, mean);
    return bytes;
}

static inline bool is_pooled_size(size_t size) {
    return size - 1 < max_pooled_size;
}

static inline struct countdown *object_countdown(size_t size) {
    return is_pooled_size(size) ? &object_countdowns[(size - 1) / SIZE_CLASS_BYTES] : &thread_countdown;
}

/* The fast path, for nearly all objects. Returns false if the allocation needs more than the countdown. */
static inline bool counts_down(size_t size) {
    if (!is_pooled_size(size)) return false;
    int64_t remaining = LOAD(object_countdown(size)->remaining) - (int64_t)size;
    if (remaining >= 0) STORE(object_countdown(size)->remaining, remaining);
    return remaining >= 0;
}

static void restart_countdown(struct countdown *countdown) {
    STORE(countdown->remaining, 0);
    STORE(countdown->distance, 0);
}

static void restart_object_countdowns(void) {
    for (size_t size = SIZE_CLASS_BYTES; is_pooled_size(size); size += SIZE_CLASS_BYTES)
        restart_countdown(object_countdown(size));
}

/* The next four need the lock. */

static void set_distance(struct budget *budget, int64_t mean) {
    bool has_changed = atomic_exchange(&budget->distance, mean) != mean;
    if (has_changed && budget == &object_budget) restart_object_countdowns(); /* the fast path would not notice */
}

static void count_sample(struct budget *budget) {
    if (++budget->samples % SAMPLES_PER_DOUBLING == 0 && budget->distance < MAX_DISTANCE)
        set_distance(budget, 2 * budget->distance);
}

static void log_shrink(uint32_t index, size_t old_size, size_t size) {
    struct event *event = block_table->blocks[index].has_samples ? log_append(EVENT_SHRINK, 0, 0) : nullptr;
    if (!event) return;
    event->reference = index;
    event->value = (int64_t)size;
    event->count = (int64_t)old_size;
}

/* `index` is that of the block if it is tracked already, or else 0. */
static void log_allocation(PyThreadState *state, uint32_t index, void *address, size_t size, int64_t bytes) {
    struct event *event = log_stack(EVENT_ALLOCATION, current_tid(), state, READ_SAFELY);
    if (!event) return;
    event->value = bytes;
    event->reference = index = index ? index : add_block(address, size);
    if (!index || !block_table->blocks[index].has_samples) event->count = round_randomly((double)bytes / (double)size);
    if (index) block_table->blocks[index].has_samples = true;
}

/* Logs a sample of `bytes`, if any, and tracks the block if it is sampled or large. */
[[gnu::noinline]] static void record_allocation(struct budget *budget, uint32_t index, void *address, size_t size,
                                                int64_t bytes) {
    int saved_errno = errno;
    PyThreadState *state = PyGILState_GetThisThreadState(); /* NULL in a library's own thread */
    if (log_lock_if_safe()) {
        if (index && !is_block_at(index, address)) index = 0;
        if (is_recording && !index && size >= MIN_TRACKED_SIZE) index = add_block(address, size);
        if (is_recording && bytes) {
            count_sample(budget);
            log_allocation(state, index, address, size, bytes);
        }
        log_unlock();
    }
    errno = saved_errno;
}

[[gnu::noinline]] static void record_shrink(uint32_t index, void *address, size_t old_size, size_t size) {
    if (!log_lock_if_safe()) return;
    if (is_block_at(index, address)) {
        log_shrink(index, old_size, size);
        if (!size) remove_block(index);
    }
    log_unlock();
}

/* Call this before the block is freed: another thread may then get its address. */
[[gnu::noinline]] static void record_free(void *address) {
    uint32_t index = find_block(address);
    if (index) record_shrink(index, address, block_table->blocks[index].size, 0);
}

static inline void forget(void *address) {
    if (may_be_tracked(address)) record_free(address);
}

static inline void *allocated_with(struct countdown *countdown, void *address, size_t size) {
    if (!address || !is_recording) return address;
    if (size >= MIN_CACHED_SIZE) cache_size(address, size);
    int64_t bytes = sampled_bytes(countdown, size);
    if (bytes || size >= MIN_TRACKED_SIZE) record_allocation(budget_of(countdown), 0, address, size, bytes);
    return address;
}

static inline void *allocated(void *address, size_t size) {
    return allocated_with(&thread_countdown, address, size);
}

static void *reallocate(const struct allocator *allocator, void *context, void *block, size_t size) {
    bool is_large = size >= 2 * MIN_CACHED_SIZE; /* a smaller block may have been too small for the cache */
    uint32_t index = find_block(block);
    size_t old_size = index ? block_table->blocks[index].size : 0;
    if (old_size < MIN_TRACKED_SIZE) old_size = is_large ? cached_size(block) : 0;
    bool keeps_samples = is_large && old_size;
    if (index && !keeps_samples) record_free(block);
    if (index && !(keeps_samples && hide_block(index, block))) index = 0;

    void *result = allocator->realloc(context, block, size), *address = result ? result : block;
    if (!keeps_samples) return allocated(result, size);

    if (!result || (size < old_size && old_size - size < old_size / SHRINK_DIVISOR)) size = old_size;
    if (index && !show_block(index, block, address)) index = 0;
    if (index) STORE(block_table->blocks[index].size, size);
    if (index && size < old_size) record_shrink(index, address, old_size, size);
    cache_size(address, size);
    if (!is_recording) return result;
    int64_t bytes = size > old_size ? sampled_bytes(&thread_countdown, size - old_size) : 0;
    if (bytes || (!index && size >= MIN_TRACKED_SIZE)) record_allocation(&other_budget, index, address, size, bytes);
    return result;
}

/* One allocator calls another for large blocks. Only the outer call counts. */
#define OUTERMOST(plain, recorded)                                                                                     \
    if (is_in_allocator) return plain;                                                                                 \
    is_in_allocator = true;                                                                                            \
    void *result = recorded;                                                                                           \
    is_in_allocator = false;                                                                                           \
    return result
#define ALLOCATE(call, size) OUTERMOST(call, allocated(call, size))

/* The hooks keep the original's context, so a thread that allocates while they are installed sees a valid pair. The
 * slow paths are separate functions, so that the fast paths save no registers. */
#define HOOKS(n)                                                                                                       \
    static void *calloc_##n(void *context, size_t count, size_t size) {                                                \
        ALLOCATE(originals[n].calloc(context, count, size), count * size);                                             \
    }                                                                                                                  \
    static void *realloc_##n(void *context, void *block, size_t size) {                                                \
        OUTERMOST(originals[n].realloc(context, block, size), reallocate(&originals[n], context, block, size));        \
    }
#define PYTHON_HOOKS(n)                                                                                                \
    HOOKS(n)                                                                                                           \
    [[gnu::noinline]] static void free_tracked_##n(void *context, void *block) {                                       \
        record_free(block);                                                                                            \
        originals[n].free(context, block);                                                                             \
    }                                                                                                                  \
    static void free_##n(void *context, void *block) {                                                                 \
        if (may_be_tracked(block))                                                                                     \
            free_tracked_##n(context, block);                                                                          \
        else                                                                                                           \
            originals[n].free(context, block);                                                                         \
    }
PYTHON_HOOKS(0)
PYTHON_HOOKS(1)
PYTHON_HOOKS(2)
HOOKS(3)

static void *malloc_0(void *context, size_t size) {
    ALLOCATE(originals[0].malloc(context, size), size);
}

static void *malloc_3(void *context, size_t size) {
    ALLOCATE(originals[3].malloc(context, size), size);
}

[[gnu::noinline]] static void *malloc_with_gil(void *context, size_t size, const struct allocator *allocator) {
    if (*free_dict_key_count && allocator == &originals[2]) drain_dict_keys();
    OUTERMOST(allocator->malloc(context, size),
              allocated_with(object_countdown(size), allocator->malloc(context, size), size));
}

static void *malloc_1(void *context, size_t size) {
    return counts_down(size) ? originals[1].malloc(context, size) : malloc_with_gil(context, size, &originals[1]);
}

/* A dict is allocated before its keys, so draining here keeps it from reusing the keys of another dict. */
static void *malloc_2(void *context, size_t size) {
    bool is_fast = !*free_dict_key_count && counts_down(size);
    return is_fast ? originals[2].malloc(context, size) : malloc_with_gil(context, size, &originals[2]);
}

static void free_3(void *context, void *block, size_t size) {
    forget(block);
    ((void (*)(void *, void *, size_t))(void (*)(void))originals[3].free)(context, block, size);
}

#define HOOKED(n)                                                                                                      \
    (struct allocator) {                                                                                               \
        originals[n].context, malloc_##n, calloc_##n, realloc_##n, (void (*)(void *, void *))(void (*)(void))free_##n  \
    }

/* Debug hooks and tracemalloc have a context, and PYTHONMALLOC=malloc uses the raw allocator for objects. */
static bool is_pooled(const struct allocator *allocator) {
    return !allocator->context && allocator->malloc != originals[0].malloc;
}

bool hook_python_allocators(void) {
    void (*get)(int domain, struct allocator *) = dlsym(RTLD_DEFAULT, "PyMem_GetAllocator");
    void (*set)(int domain, struct allocator *) = dlsym(RTLD_DEFAULT, "PyMem_SetAllocator");
    if (block_table) return true;
    if (!get || !set || !blocks_open()) return false;
    for (int domain = 0; domain < PYTHON_DOMAINS; domain++)
        get(domain, &originals[domain]);
    if (is_pooled(&originals[1]) && is_pooled(&originals[2])) max_pooled_size = MAX_POOLED_SIZE;
    set(0, &HOOKED(0));
    set(1, &HOOKED(1));
    set(2, &HOOKED(2));
    return true;
}

/* PyDataMem_SetHandler would affect only the current context, so the default handler itself is changed. */
bool hook_numpy_allocator(PyObject *api_capsule) {
    if (originals[3].malloc) return true;
    PyObject ***api = block_table ? PyCapsule_GetPointer(api_capsule, nullptr) : nullptr;
    struct numpy_handler *handler = api ? PyCapsule_GetPointer(*api[NUMPY_DEFAULT_HANDLER], "mem_handler") : nullptr;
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

#define C_ALLOCATE(call, size)                                                                                         \
    if (!samples_c_allocator) return call;                                                                             \
    OUTERMOST(call, allocated(reused(call), size))

static void *c_malloc(size_t size) {
    C_ALLOCATE(c_allocator.malloc(size), size);
}

static void *c_calloc(size_t count, size_t size) {
    C_ALLOCATE(c_allocator.calloc(count, size), count * size);
}

static void *c_valloc(size_t size) {
    C_ALLOCATE(c_allocator.valloc(size), size);
}

static void *c_memalign(size_t alignment, size_t size) {
    C_ALLOCATE(c_allocator.memalign(alignment, size), size);
}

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

static void *call_c_realloc([[maybe_unused]] void *context, void *block, size_t size) {
    void *result = c_allocator.realloc(block, size);
    return reused(result); /* `reallocate` has hidden or removed `block`, and has read its size */
}

static void *c_realloc(void *block, size_t size) {
    static const struct allocator allocator = {.realloc = call_c_realloc};
    if (!samples_c_allocator) return c_allocator.realloc(block, size);
    OUTERMOST(c_allocator.realloc(block, size), reallocate(&allocator, nullptr, block, size));
}

static void c_free(void *block) {
    forget(block);
    c_allocator.free(block);
}

#define INTERPOSER(name) {#name, (void *)c_##name, (void **)&c_allocator.name}

bool hook_c_allocator(void) {
    static const struct interposer interposers[] = {
        INTERPOSER(malloc),   INTERPOSER(calloc),         INTERPOSER(realloc),
        INTERPOSER(free),     INTERPOSER(posix_memalign), INTERPOSER(aligned_alloc),
        INTERPOSER(memalign), INTERPOSER(valloc),         {nullptr, nullptr, nullptr},
    };
    static bool has_tried;
    static int error = EINVAL;
    if (block_table && !has_tried) {
        has_tried = true;
        samples_c_allocator = interpose(interposers);
        error = errno;
    }
    errno = error;
    return samples_c_allocator;
}

void memory_reset(void) {
    blocks_reset();
    /* Forks would otherwise all sample the same allocations. */
    restart_countdown(&thread_countdown);
    restart_object_countdowns();
}

void renew_allocation_budget(void) {
    int64_t mean = samples_c_allocator ? MIN_DISTANCE_WITH_C : MIN_DISTANCE;
    object_budget.samples = other_budget.samples = 0;
    set_distance(&object_budget, mean);
    set_distance(&other_budget, mean);
}

static struct {
    struct allocator original;
    _Atomic(void *) block;
    _Atomic pid_t receiver;
} handover;

static void *calloc_or_hand_over(void *context, size_t count, size_t size) {
    bool is_wanted = handover.receiver == current_tid() && count * size <= HANDOVER_BYTES;
    void *block = is_wanted ? atomic_exchange(&handover.block, nullptr) : nullptr;
    return block ? block : handover.original.calloc(context, count, size);
}

void accept_handover(void) {
    handover.receiver = current_tid();
}

bool start_with_handover(struct hidden_thread *thread, void *(*function)(void *), atomic_bool *is_ready) {
    void (*get)(int domain, struct allocator *) = dlsym(RTLD_DEFAULT, "PyMem_GetAllocator");
    void (*set)(int domain, struct allocator *) = dlsym(RTLD_DEFAULT, "PyMem_SetAllocator");
    /* Without a GIL, replacing the allocator is a race. */
    if (!get || !set || IS_FREE_THREADED) return start_hidden_thread(thread, function);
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
        nanosleep(&(struct timespec){0, 50 * MICROSECOND}, nullptr);
    set(0, &handover.original);
    raw.free(raw.context, atomic_exchange(&handover.block, nullptr));
    errno = error;
    return has_started;
}
