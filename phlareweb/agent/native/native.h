/* The compiled part of the profiler: it records events in a log, which `phlareweb.agent.events` decodes.
 *
 * One binary serves all supported versions of CPython. It uses the stable ABI, and reads the interpreter's structures
 * at the offsets that `phlareweb.agent.layout` passes in. Every such read goes through process_vm_readv(2), so a stale
 * pointer or a wrong offset loses a sample and cannot crash the program.
 */
#pragma once

#define Py_LIMITED_API 0x030B0000
#include <Python.h>

#include <errno.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define MICROSECOND ((int64_t)1000)
#define MILLISECOND (1000 * MICROSECOND)
#define SECOND (1000 * MILLISECOND)
#define NEVER (3600 * SECOND)
#define MAX_FRAMES 256
#define SPAN_SIZE 24

#ifdef __GLIBC__ /* which otherwise calls malloc at a thread's first access */
#define THREAD_LOCAL __thread __attribute__((tls_model("initial-exec")))
#else
#define THREAD_LOCAL __thread
#endif

/* ---------------------------------------------------------------------------------------------------------- system.c */

int64_t read_clock(clockid_t clock); /* nanoseconds, or -1 */
pid_t current_tid(void);
void seed_random(void);
double random_fraction(void); /* in [0, 1) */
int64_t round_randomly(double value);
void futex_wait(atomic_int *word, int expected, int64_t timeout_ns);
void futex_wake(atomic_int *word);
void *map_zeroed(size_t size); /* NULL on failure */
void reset_to_zero(void *mapping, size_t size);

/* ------------------------------------------------------------------------------------------------------------- log.c */

/* `events.py` documents the fields of each kind. */
enum event_kind {
    EVENT_RESET, EVENT_TEXT, EVENT_FUNCTION, EVENT_CPU_TIME, EVENT_CPU, EVENT_CALLER, EVENT_NATIVE, EVENT_WALL,
    EVENT_ALLOCATION, EVENT_FREE, EVENT_LOCK_WAIT, EVENT_LOCK_HOLD, EVENT_EXCEPTION_TYPE, EVENT_EXCEPTION, EVENT_STALL,
};

struct event {
    uint32_t kind, payload_size;
    uint64_t thread, labels;
    int64_t value, count;
    uint64_t detail;
    char span[SPAN_SIZE]; /* the trace id and the span id, or zeros */
    char payload[]; /* padded to a multiple of 8 bytes */
};

extern atomic_bool is_recording;
extern uint64_t log_generation; /* changes when pointers to events become invalid */

bool log_open(void);
/* One lock protects the log and all tables. Signal handlers use `log_try_lock`. */
void log_lock(void);
bool log_try_lock(void);
void log_unlock(void);
/* Appends a zeroed event; NULL if the log is full. Needs the lock. */
struct event *log_append(enum event_kind kind, pid_t thread, size_t payload_size);
/* Starts a new log and returns the previous one, which is valid until the next call. Needs the lock. */
const char *log_swap(size_t *size);
void log_reset_after_fork(void);

/* ---------------------------------------------------------------------------------------------------------- stacks.c */

/* Byte offsets in CPython's structures, in the order of `layout.Layout`. */
struct layout {
    int thread_frame, cframe_frame, thread_status, thread_context, thread_native_id;
    int frame_code, frame_previous, frame_instruction, frame_owner;
    int code_first_line, code_first_traceable, code_instructions, ascii_data, unicode_data;
};

enum frame_owner { OWNED_BY_GENERATOR = 1, OWNED_BY_INTERPRETER = 3 };

bool stacks_open(const struct layout *offsets, PyObject *labels, PyObject *span);
bool read_memory(uintptr_t address, void *target, size_t size); /* false if the address is invalid */
void stacks_reset(void); /* forgets all functions; needs the lock */
void stacks_expire(void);
bool is_running_python(PyThreadState *state);
bool holds_gil(PyThreadState *state);
unsigned long native_id_of(PyThreadState *state);
/* Appends an event with the labels, the span and at most `depth` frames of `state`, which may be NULL or belong to
 * another thread. Returns NULL if the stack is inconsistent or the log is full. Needs the lock. */
struct event *log_stack(enum event_kind kind, pid_t thread, PyThreadState *state, int depth);

/* ----------------------------------------------------------------------------------------------------- fingerprint.c */

void fingerprint_open(const struct layout *offsets);
uint64_t stack_fingerprint(void); /* of the calling thread; needs the GIL */

/* ---------------------------------------------------------------------------------------------------------- meters.c */

#define METER_SLOTS 16

struct meters {
    struct meter {
        uint64_t labels; /* the address of the calls' `ActiveLabels`; 0: this slot and the following are free */
        int64_t used_ns, calls;
    } slots[METER_SLOTS], *running;
    int64_t since_ns;                /* the thread's CPU clock when `running` was last charged */
    _Atomic uint64_t running_labels; /* for samples, which are taken without the GIL */
    /* A sequence lock: odd while the meter and the thread's labels may disagree. A sample that overlaps a switch would
     * move a whole sampling period into or out of a route whose other time is exact, so it is left out. */
    _Atomic uint64_t sequence;
};

struct thread;
bool meters_open(PyObject *labels_variable);
/* The next two apply to the calling thread, and need the GIL. */
void switch_meter(uint64_t labels); /* 0 stops the running meter */
PyObject *switch_labels(PyObject *labels, bool is_metered); /* returns the result of `labels.current.set` */
void log_metered_times(struct thread *thread); /* subtracts them from `unreported_ns`; needs the lock */

/* --------------------------------------------------------------------------------------------------------- threads.c */

struct thread {
    pid_t tid; /* 0: the slot is free */
    bool is_profiler, has_timer, waits_for_lock;
    timer_t timer;
    PyThreadState *state;         /* may be stale; NULL for a library's own thread */
    unsigned long state_owner;    /* `native_id_of(state)` while `state` is valid */
    int64_t cpu_ns, unreported_ns;
    int64_t active_at;            /* when its CPU clock was last seen to advance */
    int ticks, stride;            /* ticks since the last CPU sample, and between two samples */
    int64_t ticked_ns;            /* its tick clock at the last timer signal */
    struct tick_audit {
        int64_t cpu_ns, ticked_ns; /* both clocks at the last comparison */
        int64_t missed_ns;         /* CPU time that neither ticks nor polls have sampled */
        int64_t excess_ns;         /* missed CPU time beyond the tolerated share */
    } audit;
    struct core_waits { int64_t waited_ns, turns; } core_waits; /* at the last reading */
    struct meters meters;
    int64_t samples;
    int64_t wall_at, wall_cpu_ns; /* time and CPU clock of the last wall sample */
    struct event *wall_event;
    uint64_t wall_generation;
};

#define MAX_THREADS 8192
extern struct thread *threads;
extern int thread_slots; /* slots in use are below this index */
extern THREAD_LOCAL struct thread *this_thread;

bool threads_open(void);
void threads_start(void);
void threads_stop(void);
void threads_reset_after_fork(void);
clockid_t cpu_clock_of(pid_t tid);
bool start_hidden_thread(void *(*function)(void *), int argument); /* detached, with all signals blocked */
void register_this_thread(bool is_profiler);
void register_python_threads(void); /* needs the GIL */
void register_unknown_threads(void);
/* The following need the lock. */
void set_thread_state(struct thread *thread, PyThreadState *state);
bool has_thread_state(struct thread *thread);
bool update_cpu_clock(struct thread *thread, int64_t now); /* returns false if the thread has ended */
int64_t update_cpu_clocks(int64_t now); /* returns the CPU time so far that no registered thread explains */
void log_cpu_times(void);
void restart_cpu_timers(void);

/* ------------------------------------------------------------------------------------------------------------- cpu.c */

extern _Atomic(PyThreadState *) collecting_state; /* of the thread that runs the garbage collector */
extern int64_t tick_ns;

enum thread_activity {
    ACTIVITY_UNKNOWN, ACTIVITY_RUNNABLE, ACTIVITY_WAITS_FOR_GIL, ACTIVITY_WAITS_ON_FUTEX, ACTIVITY_SLEEPS,
};

enum thread_activity activity_or_state_of(pid_t tid);
bool read_thread_file(pid_t tid, const char *name, char *text, size_t size); /* in /proc/self/task */
clockid_t tick_clock_of(pid_t tid);
/* The following need the lock, except `unblock_timer_signal`. */
bool cpu_start(int64_t period_ns);
void set_cpu_utilization(double cores);
void start_cpu_timer(struct thread *thread);
void stop_cpu_timer(struct thread *thread);
bool log_cpu_sample(struct thread *thread, int64_t weight_ns);
bool keep_timer_signal(int wanted_by_program);
void unblock_timer_signal(void);

/* -------------------------------------------------------------------------------------------------------- crowding.c */

int64_t count_sleeps(void); /* how often the other threads of the process have blocked */
/* The following need the lock. */
void record_final_core_waits(struct thread *thread); /* of a thread that is exiting */
/* `cpu_ns` and `sleeps` are those of the process since the previous call, which was at the time `since`. */
bool is_in_step_with_ticks(int64_t since, int64_t now, int64_t cpu_ns, int64_t sleeps);

/* ---------------------------------------------------------------------------------------------------------- missed.c */

/* While this is set, ticks and polls both sample all CPU time, so each sample has half its weight. Needs the lock. */
extern bool samples_twice;

void start_polling(int64_t now);
void sample_twice_until(int64_t end);
int64_t poll_missed_threads(int64_t now); /* returns the mean time until the next poll, or NEVER; needs the lock */

/* ------------------------------------------------------------------------------------------------------------ wall.c */

bool wall_start(int64_t period_ns);
void wall_stop(void);

/* ---------------------------------------------------------------------------------------------------------- stalls.c */

void stalls_open(const struct layout *offsets);
/* The following need the GIL, except `stalls_stop` in a fork. */
bool watch_loop(int64_t poll_period_ns, bool is_caller_in_callback); /* returns whether the watchdog is running */
void unwatch_loop(pid_t tid);
void stalls_stop(void);

/* --------------------------------------------------------------------------------------------------------- counted.c */

bool hook_locks(PyObject *lock_type, PyObject *rlock_type, PyObject *ignored_globals);
void record_exception(PyObject *exception);
void reset_event_budgets(void);

/* ---------------------------------------------------------------------------------------------------------- memory.c */

extern THREAD_LOCAL bool is_in_profiler;

bool hook_python_allocators(void);
bool hook_numpy_allocator(PyObject *api_capsule);
void memory_reset(void);

/* ----------------------------------------------------------------------------------------------------- termination.c */

void hook_sigterm(void);
bool wait_for_flush(int64_t timeout_ns); /* returns whether SIGTERM is waiting for it */
void request_flush(void);
void set_exiting(void);
void terminate_now(void);
void termination_reset(void);
