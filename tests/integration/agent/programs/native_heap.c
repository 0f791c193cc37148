/* A library that uses the C allocator in every way that `native_heap.py` needs. */
#define _GNU_SOURCE
#include <assert.h>
#include <errno.h>
#include <malloc.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

enum { ALIGNMENT = 256, LARGE = 16 << 20, SLOTS = 512, THREADS = 4 };

/* In the order of WAYS in `native_heap.py`. */
enum way { MALLOC, CALLOC, GROWN, SHRUNK, POSIX_MEMALIGN, ALIGNED_ALLOC, MEMALIGN, VALLOC, IN_LIBC, POINTER, WAYS };

void *(*allocate_function)(size_t) = malloc; /* as in libxml2 */
void (*free_function)(void *) = free;

static void *aligned(void *block) {
    assert((uintptr_t)block % ALIGNMENT == 0);
    return block;
}

/* `size` is a multiple of ALIGNMENT. */
void *allocate(enum way way, size_t size) {
    void *block = NULL;
    switch (way) {
    case MALLOC:
        return malloc(size);
    case CALLOC:
        return calloc(size / 8, 8);
    case GROWN:
        return realloc(realloc(malloc(8), size / 2), size);
    case SHRUNK:
        return realloc(malloc(2 * size), size);
    case POSIX_MEMALIGN:
        return posix_memalign(&block, ALIGNMENT, size) ? NULL : aligned(block);
    case ALIGNED_ALLOC:
        return aligned(aligned_alloc(ALIGNMENT, size));
    case MEMALIGN:
        return aligned(memalign(ALIGNMENT, size));
    case VALLOC:
        return aligned(valloc(size));
    case IN_LIBC:
        return asprintf((char **)&block, "%*s", (int)size - 1, "") < 0 ? NULL : block;
    default:
        return allocate_function(size);
    }
}

static void *allocate_large(void *unused) {
    return (void)unused, malloc(LARGE);
}

static void *release(void *block) {
    return free_function(block), NULL;
}

static void *in_thread(void *(*function)(void *), void *argument) {
    pthread_t thread;
    assert(pthread_create(&thread, NULL, function, argument) == 0);
    assert(pthread_join(thread, &argument) == 0);
    return argument;
}

void *allocate_in_thread(void) {
    return in_thread(allocate_large, NULL);
}

void free_in_thread(void *block) {
    in_thread(release, block);
}

/* Returns a block that has survived a failed `realloc`. */
void *fail_to_allocate(size_t too_much) {
    void *block = malloc(LARGE), *unchanged = block;
    errno = 0;
    assert(!malloc(too_much) && errno == ENOMEM);
    assert(!calloc(too_much, too_much));
    assert(posix_memalign(&unchanged, 3, LARGE) == EINVAL && unchanged == block);
    assert(!realloc(block, too_much));
    return unchanged;
}

/* Threads exchange blocks through the slots. Each block begins with the number of its slot. */
static _Atomic(int *) slots[SLOTS];
static pthread_t threads[THREADS];
static atomic_bool is_stopping;

static size_t random_size(unsigned *seed) {
    return (size_t)ALIGNMENT << rand_r(seed) % 12;
}

void churn(unsigned seed, int steps) {
    while (steps--) {
        int slot = rand_r(&seed) % SLOTS, *block = atomic_exchange(&slots[slot], NULL);
        if (!block) {
            block = allocate(rand_r(&seed) % WAYS, random_size(&seed));
            *block = slot;
        }
        if (rand_r(&seed) % 2) block = realloc(block, random_size(&seed));
        assert(*block == slot);
        free(rand_r(&seed) % 2 ? block : atomic_exchange(&slots[slot], block));
    }
}

static void *churn_until_stopped(void *seed) {
    for (unsigned step = 0; !is_stopping; step++)
        churn((unsigned)(uintptr_t)seed + THREADS * step, 100);
    return NULL;
}

void start_threads(void) {
    is_stopping = false;
    for (uintptr_t index = 0; index < THREADS; index++)
        assert(pthread_create(&threads[index], NULL, churn_until_stopped, (void *)index) == 0);
}

void stop_threads(void) {
    is_stopping = true;
    for (int index = 0; index < THREADS; index++)
        pthread_join(threads[index], NULL);
}

void empty_slots(void) {
    for (int slot = 0; slot < SLOTS; slot++)
        free(atomic_exchange(&slots[slot], NULL));
}

/* The child tells Python nothing. */
int fork_and_exec(void) {
    int status;
    pid_t child = fork();
    if (!child) {
        churn(1, 100);
        _exit(execlp("true", "true", NULL));
    }
    while (waitpid(child, &status, 0) < 0)
        assert(errno == EINTR);
    return status;
}

static void *state;

void renew_state(void) {
    free(state);
    state = malloc(LARGE);
}

/* If this library is preloaded, its fork handler runs before the profiler's. */
__attribute__((constructor)) static void initialize(void) {
    renew_state();
    pthread_atfork(NULL, NULL, renew_state);
}

__attribute__((destructor)) static void finalize(void) {
    renew_state();
}
