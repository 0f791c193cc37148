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
atomic_int *sampler_futex;
uint32_t log_generation;

static uint64_t appended;
static atomic_flag locked = ATOMIC_FLAG_INIT;
/* Positive from before this thread takes the lock until after it releases it. A signal handler may add another one. */
static THREAD_LOCAL volatile sig_atomic_t lock_attempts;

static bool map_part(char *address, size_t size, int file, off_t offset) {
    return mmap(address, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_FIXED, file, offset) != MAP_FAILED;
}

/* Maps the beginning of a log once more, or private memory if `file` is -1. The address never changes. */
static bool map_sampler_futex(int file) {
    static char *page;
    int flags = (file < 0 ? MAP_PRIVATE | MAP_ANONYMOUS : MAP_SHARED) | (page ? MAP_FIXED : 0);
    char *mapped = mmap(page, MAX_PAGE_SIZE, PROT_READ | PROT_WRITE, flags, file, 0);
    if (mapped == MAP_FAILED) return false;
    page = mapped;
    sampler_futex = &((struct log_header *)page)->is_sampler_woken;
    return true;
}

/* The sampling thread may be asleep on the futex of this log, where nothing would wake it any more. */
static void unmap_log(struct log_header *header, bool is_own) {
    if (header && is_own) wake_futex(&header->is_sampler_woken);
    if (header) munmap(header, MAPPING_SIZE);
}

int log_open(void) {
    int file = (int)syscall(SYS_memfd_create, "phlare-events", MEMFD_CLOSE_ON_EXEC);
    char *start = file < 0 ? MAP_FAILED : mmap(nullptr, MAPPING_SIZE, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    appended = 0;
    log_generation++;
    if (start != MAP_FAILED && ftruncate(file, HEADER_SIZE + RING_SIZE) == 0 &&
        map_part(start, HEADER_SIZE + RING_SIZE, file, 0) &&
        map_part(start + HEADER_SIZE + RING_SIZE, OVERLAP_SIZE, file, HEADER_SIZE) && map_sampler_futex(file)) {
        unmap_log(log_header, true);
        log_header = (struct log_header *)start;
        return file;
    }
    int error = errno;
    log_close();
    if (start != MAP_FAILED) munmap(start, MAPPING_SIZE);
    if (file >= 0) close(file);
    errno = error;
    return -1;
}

static void close_log(bool is_own) {
    if (log_header) map_sampler_futex(-1);
    unmap_log(log_header, is_own);
    log_header = nullptr;
}

void log_close(void) {
    close_log(true);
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
    close_log(false);
    atomic_flag_clear(&locked);
}
