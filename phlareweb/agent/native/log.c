/* The event log: a ring buffer in memory that is shared with the uploader, which can read it even after a kill.
 *
 * `decoding/ring.py` is the reader. It frees the pages that it has read, so only unread events use memory.
 */
#include "log.h"

#include <signal.h>
#include <sys/mman.h>
#include <sys/syscall.h>

constexpr size_t MAX_PAGE_SIZE = 64 << 10;
constexpr size_t HEADER_SIZE = 1 << 20; /* only the pages that are written use memory */
constexpr size_t RING_SIZE = 16 << 20;
/* The start of the ring is mapped again after its end, so that an event can cross that. */
constexpr size_t OVERLAP_SIZE = 2 << 20;
constexpr size_t MAPPING_SIZE = HEADER_SIZE + RING_SIZE + OVERLAP_SIZE;
/* A lost sample only makes a profile less precise. Any other loss would make it wrong, so samples leave this free. */
constexpr size_t RESERVE = RING_SIZE / 4;
constexpr int64_t MAX_SPIN_NS = 50 * MICROSECOND;
constexpr int MEMFD_CLOSE_ON_EXEC = 1;

static_assert(sizeof(struct log_header) <= HEADER_SIZE, "the header overlaps the ring");

struct log_header *log_header;
atomic_bool is_recording;
uint32_t log_generation;

static uint64_t appended;
static atomic_flag locked = ATOMIC_FLAG_INIT;
/* Positive from before this thread takes the lock until after it releases it. A signal handler may add another one. */
static THREAD_LOCAL volatile sig_atomic_t lock_attempts;

static bool map_part(char *address, size_t size, int file, off_t offset) {
    return mmap(address, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_FIXED, file, offset) != MAP_FAILED;
}

int log_open(void) {
    log_close();
    int file = (int)syscall(SYS_memfd_create, "phlare-events", MEMFD_CLOSE_ON_EXEC);
    if (file < 0) return -1;
    char *start = mmap(nullptr, MAPPING_SIZE, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    log_header = start == MAP_FAILED ? nullptr : (struct log_header *)start;
    appended = 0;
    log_generation++;
    if (log_header && ftruncate(file, HEADER_SIZE + RING_SIZE) == 0 &&
        map_part(start, HEADER_SIZE + RING_SIZE, file, 0) &&
        map_part(start + HEADER_SIZE + RING_SIZE, OVERLAP_SIZE, file, HEADER_SIZE))
        return file;
    int error = errno;
    log_close();
    close(file);
    errno = error;
    return -1;
}

void log_close(void) {
    if (log_header) munmap(log_header, MAPPING_SIZE);
    log_header = nullptr;
}

/* Spins briefly, because all cores get their timer tick at the same time. */
bool log_try_lock(void) {
    lock_attempts++;
    if (!atomic_flag_test_and_set(&locked)) return true;
    for (int64_t end = read_clock(CLOCK_MONOTONIC) + MAX_SPIN_NS; read_clock(CLOCK_MONOTONIC) < end;)
        if (!atomic_flag_test_and_set(&locked)) return true;
    lock_attempts--;
    return false;
}

/* `free` may wait here, so this neither changes `errno` nor calls libc's `nanosleep`, a cancellation point. */
void log_lock(void) {
    while (!log_try_lock()) {
        int saved_errno = errno;
        /* Not `nanosleep`: the holder may be sampling this thread, and would report that the program sleeps. */
        syscall(SYS_ppoll, nullptr, 0L, &(struct timespec){0, MAX_SPIN_NS}, nullptr, 0L);
        errno = saved_errno;
    }
}

bool log_lock_if_safe(void) {
    if (lock_attempts || getpid() != process_id) return false;
    log_lock();
    return true;
}

void log_unlock(void) {
    if (log_header) atomic_store_explicit(&log_header->written, appended, memory_order_release);
    atomic_flag_clear_explicit(&locked, memory_order_release);
    atomic_signal_fence(memory_order_seq_cst);
    lock_attempts--;
}

struct event *log_append(enum event_kind kind, pid_t thread, size_t payload_size) {
    if (!log_header) return nullptr;
    size_t size = sizeof(struct event) + (payload_size + 7) / 8 * 8;
    /* The page in which the reader has stopped is yet to be freed, so it must not be written again. */
    if (appended + size - log_header->read > RING_SIZE - (kind < EVENT_CPU ? MAX_PAGE_SIZE : RESERVE) ||
        appended % RING_SIZE + size > RING_SIZE + OVERLAP_SIZE) {
        log_header->lost_events++;
        return nullptr;
    }
    struct event *event = (struct event *)((char *)log_header + HEADER_SIZE + appended % RING_SIZE);
    *event = (struct event){.kind = kind, .payload_size = (uint32_t)payload_size, .thread = (uint32_t)thread};
    appended += size;
    return event;
}

struct event *log_bytes(enum event_kind kind, pid_t thread, const char *payload, size_t size) {
    struct event *event = log_append(kind, thread, size);
    if (event && size) memcpy(event->payload, payload, size);
    return event;
}

uint64_t log_bytes_read(void) {
    return log_header ? log_header->read : 0;
}

bool has_reader_exited(void) {
    return log_header && log_header->reader_pid && kill((pid_t)log_header->reader_pid, 0) != 0 && errno == ESRCH;
}

void log_reset_after_fork(void) {
    is_recording = false;
    log_close();
    atomic_flag_clear(&locked);
}
