#pragma once

#include "system.h"

constexpr size_t SPAN_SIZE = 24;
constexpr int MAX_RUNNING_CALLS = 25000;
constexpr int MAX_PLANNED_HANDLERS = 256;
/* Set in `event.labels` if the call began inside that block, so that the labels of the call take precedence. */
constexpr uint32_t ENCLOSES_CALL = (uint32_t)1 << 31;

/* `decoding/events.py` documents the fields of each kind. The kinds from EVENT_CPU on are samples. */
enum event_kind {
    EVENT_RESET,
    EVENT_TEXT,
    EVENT_NAME,
    EVENT_FUNCTION,
    EVENT_DEFINITION,
    EVENT_SITE,
    EVENT_CALL,
    EVENT_QUERY,
    EVENT_METER,
    EVENT_INTERVAL,
    EVENT_THREAD_NAME,
    EVENT_CPU_TIME,
    EVENT_SHRINK,
    EVENT_WALL_AGAIN,
    EVENT_IMPORTS,
    EVENT_PATH_STEP,
    EVENT_PATH_END,
    EVENT_CPU,
    EVENT_CALLER,
    EVENT_NATIVE,
    EVENT_WALL,
    EVENT_TASK,
    EVENT_STALL,
    EVENT_ALLOCATION,
    EVENT_LOCK_WAIT,
    EVENT_LOCK_HOLD,
    EVENT_EXCEPTION,
    EVENT_CRASH,
    EVENT_DUMP_THREAD,
    EVENT_DUMP_SYSTEM_CALL,
    EVENT_DUMP_LOCK,
    EVENT_DUMP_THREADS_END,
    EVENT_DUMP_TASK,
    EVENT_DUMP_ASYNC_WITH,
    EVENT_DUMP_TASKS_END,
};

struct call_identity {
    uint64_t id;                   /* 0: no call is running */
    uint32_t labels, outer_labels; /* definitions: its own labels so far, and those of the enclosing calls */
};

struct event {
    uint8_t kind, has_span; /* if so, the payload begins with the trace id and the span id */
    uint16_t detail;
    uint32_t payload_size, thread, labels;
    struct call_identity call;
    int64_t value, count;
    uint64_t reference;
    char payload[]; /* padded to a multiple of 8 bytes */
};

/* The reader takes no lock. It discards a slot that differs between two readings, so the id is set last. */
struct call_slot {
    _Atomic uint64_t id; /* 0: the slot is free */
    uint32_t labels, outer_labels;
    uint64_t parent;
    int64_t start_ns, nested_ns;
};

/* The reader writes this, without a lock. `decoding/budget.py` documents the fields. */
struct sampling_plan {
    _Atomic int64_t is_active, other_cpu_period_ns;

    struct handler_plan {
        _Atomic int64_t labels; /* 0 ends the list */
        _Atomic int64_t cpu_period_ns, wall_period_ns, slow_after_ns;
    } handlers[MAX_PLANNED_HANDLERS];
};

/* The beginning of the shared memory. `decoding/ring.py` has the same layout. */
struct log_header {
    _Atomic uint64_t written, read; /* bytes since the start */
    _Atomic uint64_t lost_events, reader_pid;
    _Atomic uint64_t fatal_signal, is_delivered; /* the reader sets the second once it has uploaded a crash */
    _Atomic uint64_t dump_request;               /* the reader sets a new number, and then wakes the sampling thread */
    _Atomic uint64_t wants_routine_dumps;        /* set by the reader, see `dumps.c` */
    alignas(8) atomic_int is_sampler_woken;      /* a futex */
    _Atomic uint64_t call_slots;                 /* slots in use are below this index */
    struct call_slot calls[MAX_RUNNING_CALLS];
    _Atomic int64_t sampler_cpu_ns; /* used by the profiler's threads since the log was opened */
    _Atomic uint64_t is_server;     /* the reader sets this once it knows that the program is no script */
    _Atomic uint64_t has_phase_lock_on_one_core;
    struct sampling_plan plan;
};

extern struct log_header *log_header; /* NULL while the log is closed; changes only under the lock */
extern atomic_bool is_recording;
/* `is_sampler_woken` of the current log, at an address that stays valid without the lock. Set by the first `log_open`.
 */
extern atomic_int *sampler_futex;
extern uint32_t log_generation; /* changes with each new log, whose reader knows nothing of the earlier ones */

/* Signal handlers use `log_try_lock`. Unlocking publishes the appended events. */
void log_lock(void);
bool log_try_lock(void);
/* For hooks that any code can call. Fails where waiting could deadlock: in a signal handler that has interrupted the
 * lock's holder, and in a fork that still has its parent's lock and log, as in other libraries' fork handlers. */
bool log_lock_if_safe(void);
void log_unlock(void);
void log_reset_after_fork(void);

/* The following need the lock. */
int log_open(void); /* replaces the log; returns a file descriptor for its reader, or -1 */
void log_close(void);
/* Both return NULL if the log is full or closed. The other fields of the event are zero. */
struct event *log_append(enum event_kind kind, pid_t thread, size_t payload_size);
struct event *log_bytes(enum event_kind kind, pid_t thread, const char *payload, size_t size);
uint64_t log_bytes_read(void);
bool has_reader_exited(void);
