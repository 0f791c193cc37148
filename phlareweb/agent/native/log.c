/* The event log: two buffers, of which one is written while Python reads the other. */
#include "native.h"

#define LOG_SIZE ((size_t)8 << 20)
/* A lost sample only makes a profile less precise. A lost total or free would make it wrong, so these have a reserve. */
#define RESERVE ((size_t)2 << 20)
#define MAX_SPIN_NS (100 * MICROSECOND)

atomic_bool is_recording;
uint64_t log_generation = 1;

static atomic_flag locked = ATOMIC_FLAG_INIT;
static char *buffers;
static size_t used;

static char *current_buffer(void) { return buffers + log_generation % 2 * LOG_SIZE; }

bool log_open(void) { return buffers || (buffers = map_zeroed(2 * LOG_SIZE)); }

/* Spins briefly, because all cores get their timer tick at the same time. */
bool log_try_lock(void) {
    if (!atomic_flag_test_and_set(&locked)) return true;
    for (int64_t end = read_clock(CLOCK_MONOTONIC) + MAX_SPIN_NS; read_clock(CLOCK_MONOTONIC) < end;)
        if (!atomic_flag_test_and_set(&locked)) return true;
    return false;
}

void log_lock(void) {
    while (!log_try_lock()) nanosleep(&(struct timespec){0, MAX_SPIN_NS}, NULL);
}

void log_unlock(void) { atomic_flag_clear(&locked); }

struct event *log_append(enum event_kind kind, pid_t thread, size_t payload_size) {
    bool is_essential = kind == EVENT_RESET || kind == EVENT_CPU_TIME || kind == EVENT_FREE;
    size_t size = sizeof(struct event) + (payload_size + 7) / 8 * 8;
    if (used + size > (is_essential ? LOG_SIZE : LOG_SIZE - RESERVE)) return NULL;
    if (used < LOG_SIZE / 4 && used + size >= LOG_SIZE / 4) request_flush();
    struct event *event = (struct event *)(current_buffer() + used);
    *event = (struct event){.kind = kind, .payload_size = (uint32_t)payload_size, .thread = (uint64_t)thread};
    used += size;
    return event;
}

const char *log_swap(size_t *size) {
    const char *previous = current_buffer();
    *size = used;
    used = 0;
    log_generation++;
    return previous;
}

void log_reset_after_fork(void) {
    used = 0;
    log_generation += 2;
    log_unlock();
}
