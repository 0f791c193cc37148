/* CPU samples: each thread has a timer on its own CPU clock, and records its stack in the signal handler.
 *
 * The kernel checks CPU timers at its tick, and only for the thread that is on the core. So a thread that sleeps or
 * waits for a core gets no sample. Kernels with POSIX_CPU_TIMERS_TASK_WORK (x86-64 since 5.10) raise the signal on the
 * return to user space, so it interrupts no system call. These timers are not inherited by fork and end at exec.
 *
 * The timer expires at every tick, and the handler skips ticks to reach the sampling rate. A longer timer would be
 * biased: it would often expire after the last tick of a burst, and be delivered in the next burst. `missed.c` samples
 * the threads that run only between ticks.
 */
#include "native.h"

#include <dlfcn.h>
#include <fcntl.h>
#include <link.h>
#include <pthread.h>
#include <signal.h>
#include <sys/syscall.h>

#ifndef sigev_notify_thread_id
#define sigev_notify_thread_id _sigev_un._tid
#endif

#define EVERY_TICK_NS (50 * MICROSECOND)
/* A young thread is sampled at every tick, because it may end before the next sample. */
#define YOUNG_SAMPLES 8
#define MAX_CALLERS 6
#define MIN_UTILIZATION 0.1

/* What a Python thread does while a library's thread works. `attribution.CallerState` has the same values. */
enum caller_state { CALLER_RUNS, CALLER_WAITS, CALLER_SLEEPS, CALLER_UNRELATED };

_Atomic(PyThreadState *) collecting_state;
int64_t tick_ns;

static int timer_signal;
static double ticks_per_period;
static _Atomic double mean_stride;
static uintptr_t runtime_address, runtime_size; /* of `_PyRuntime`, which contains the GIL */

/* The kernel's encoding of a thread's CPUCLOCK_PROF, which advances in whole ticks. 0 is the calling thread. */
clockid_t tick_clock_of(pid_t tid) { return (clockid_t)(~(unsigned)tid << 3 | 4); }

bool read_thread_file(pid_t tid, const char *name, char *text, size_t size) {
    char path[48] = "/proc/self/task/", *end = path + strlen(path);
    for (pid_t rest = tid; rest; rest /= 10) end++;
    strcpy(end, name);
    for (pid_t rest = tid; rest; rest /= 10) *--end = (char)('0' + rest % 10);
    /* libc's wrappers are cancellation points: pthread_cancel would end this thread while it holds the lock. */
    int file = (int)syscall(SYS_openat, AT_FDCWD, path, O_RDONLY | O_CLOEXEC);
    if (file < 0) return false;
    bool has_text = syscall(SYS_read, file, text, size) > 0;
    syscall(SYS_close, file);
    return has_text;
}

static enum thread_activity activity_of(pid_t tid) {
    char text[48] = {0}, *end;
    if (!read_thread_file(tid, "/syscall", text, sizeof text - 1)) return ACTIVITY_UNKNOWN;
    /* "running", "-1 ..." during a page fault, or the number of a system call and its arguments. */
    if (text[0] == 'r' || text[0] == '-') return ACTIVITY_RUNNABLE;
    if (strtol(text, &end, 10) != SYS_futex) return ACTIVITY_SLEEPS;
    return strtoul(end, NULL, 16) - runtime_address < runtime_size ? ACTIVITY_WAITS_FOR_GIL : ACTIVITY_WAITS_ON_FUTEX;
}

/* A process that has dropped its privileges may read only the thread's state, not its system call. */
enum thread_activity activity_or_state_of(pid_t tid) {
    enum thread_activity activity = activity_of(tid);
    char text[64] = {0}, *name_end;
    if (activity != ACTIVITY_UNKNOWN) return activity;
    if (!read_thread_file(tid, "/stat", text, sizeof text - 1) || !(name_end = strrchr(text, ')'))) return activity;
    return name_end[2] == 'R' ? ACTIVITY_RUNNABLE : ACTIVITY_SLEEPS;
}

static enum caller_state state_of_caller(struct thread *thread) {
    switch (activity_of(thread->tid)) {
    case ACTIVITY_RUNNABLE: return holds_gil(thread->state) ? CALLER_UNRELATED : CALLER_RUNS;
    case ACTIVITY_WAITS_ON_FUTEX: return CALLER_WAITS;
    case ACTIVITY_SLEEPS: return CALLER_SLEEPS;
    default: return CALLER_UNRELATED;
    }
}

/* Fills `found` with the Python threads that were active most recently. Returns their number. */
static int find_possible_callers(struct thread **found) {
    int count = 0;
    for (struct thread *thread = threads; thread < threads + thread_slots; thread++) {
        if (!thread->tid || !thread->state || thread->is_profiler || thread->waits_for_lock) continue;
        int at = count < MAX_CALLERS ? count++ : MAX_CALLERS;
        for (; at > 0 && found[at - 1]->active_at < thread->active_at; at--)
            if (at < MAX_CALLERS) found[at] = found[at - 1];
        if (at < MAX_CALLERS) found[at] = thread;
    }
    return count;
}

/* Records a sample of a thread without Python code, after the stacks of the Python threads that it may work for. */
static bool log_native_sample(struct thread *worker, int64_t weight_ns) {
    struct thread *callers[MAX_CALLERS];
    int64_t now = read_clock(CLOCK_MONOTONIC), logged = 0;
    for (int index = 0, count = find_possible_callers(callers); index < count; index++) {
        struct thread *caller = callers[index];
        enum caller_state state = has_thread_state(caller) ? state_of_caller(caller) : CALLER_UNRELATED;
        if (state == CALLER_UNRELATED) continue;
        int depth = state == CALLER_SLEEPS ? 1 : MAX_FRAMES;
        struct event *event = log_stack(EVENT_CALLER, caller->tid, caller->state, depth);
        if (!event) continue;
        event->value = now - caller->active_at;
        event->detail = state;
        logged++;
    }
    struct event *event = log_append(EVENT_NATIVE, worker->tid, 0);
    if (!event) return false;
    event->value = logged;
    event->count = weight_ns;
    return true;
}

bool log_cpu_sample(struct thread *thread, int64_t weight_ns) {
    uint64_t sequence = thread->meters.sequence;
    if (sequence % 2) return false;
    uint64_t meter = thread->meters.running_labels;
    struct event *event = log_stack(EVENT_CPU, thread->tid, thread->state, MAX_FRAMES);
    /* A polled thread may switch while its stack is read. The event then keeps the weight 0. */
    if (!event || thread->meters.sequence != sequence) return false;
    event->value = (int64_t)meter;
    event->count = samples_twice ? weight_ns / 2 : weight_ns;
    event->detail = thread->state && thread->state == collecting_state;
    return true;
}

static void log_sample(struct thread *thread) {
    PyThreadState *state = PyGILState_GetThisThreadState();
    set_thread_state(thread, state);
    int64_t weight_ns = thread->ticks * tick_ns;
    bool is_python = state || thread == this_thread; /* a Python thread has no state while it exits */
    bool is_logged = is_python ? log_cpu_sample(thread, weight_ns) : log_native_sample(thread, weight_ns);
    if (!is_logged) return; /* the next tick tries again */
    thread->ticks = 0;
    bool takes_every_tick = ++thread->samples < YOUNG_SAMPLES || mean_stride <= 1;
    /* Random, so that the samples do not fall into step with a loop of the program. */
    thread->stride = takes_every_tick ? 1 : (int)round_randomly(mean_stride * (0.5 + random_fraction()));
}

/* Returns the number of ticks that a timer signal represents. A long system call gets one signal for all its ticks. */
static int count_ticks(struct thread *thread) {
    int64_t previous_ns = thread->ticked_ns;
    thread->ticked_ns = read_clock(tick_clock_of(0));
    return (int)Py_MAX(1, (thread->ticked_ns - previous_ns + tick_ns / 2) / tick_ns);
}

static void on_timer(int number, siginfo_t *info, void *context) {
    (void)number, (void)context;
    unsigned slot = (unsigned)info->si_value.sival_int;
    if (info->si_code != SI_TIMER || slot >= MAX_THREADS || !is_recording) return;
    struct thread *thread = &threads[slot];
    int saved_errno = errno;
    thread->ticks += count_ticks(thread);
    if (thread->ticks >= thread->stride && log_try_lock()) {
        if (thread->tid == current_tid()) log_sample(thread);
        log_unlock();
    }
    errno = saved_errno;
}

/* Installs the handler unless the program uses the signal. Returns whether it is installed. */
static bool claim_signal(int number) {
    struct sigaction action;
    if (sigaction(number, NULL, &action) != 0) return false;
    if (action.sa_sigaction == on_timer) return true;
    if (action.sa_handler != SIG_DFL) return false;
    action = (struct sigaction){.sa_sigaction = on_timer, .sa_flags = SA_SIGINFO | SA_RESTART | SA_ONSTACK};
    sigfillset(&action.sa_mask);
    return sigaction(number, &action, NULL) == 0;
}

/* Moves the timers to another signal if the program has taken theirs, or is about to take `wanted_by_program`.
 *
 * SIGURG is the first choice: few programs use it, and it is ignored by default, so it is harmless if the program
 * resets all handlers. SIGPROF stays free for the program's own profiler. */
bool keep_timer_signal(int wanted_by_program) {
    if (timer_signal && timer_signal != wanted_by_program && claim_signal(timer_signal)) return true;
    const int choices[] = {SIGURG, SIGRTMAX - 5, SIGRTMAX - 6, SIGRTMAX - 7};
    timer_signal = 0;
    for (size_t index = 0; index < sizeof choices / sizeof *choices && !timer_signal; index++)
        if (choices[index] != wanted_by_program && claim_signal(choices[index])) timer_signal = choices[index];
    restart_cpu_timers();
    return timer_signal != 0;
}

/* uWSGI starts its threads with all signals blocked. */
void unblock_timer_signal(void) {
    sigset_t signals;
    sigemptyset(&signals);
    if (sigaddset(&signals, timer_signal) == 0) pthread_sigmask(SIG_UNBLOCK, &signals, NULL);
}

void start_cpu_timer(struct thread *thread) {
    struct sigevent event = {.sigev_notify = SIGEV_THREAD_ID, .sigev_signo = timer_signal};
    event.sigev_value.sival_int = (int)(thread - threads);
    event.sigev_notify_thread_id = thread->tid;
    thread->ticked_ns = read_clock(tick_clock_of(thread->tid));
    thread->audit = (struct tick_audit){.cpu_ns = thread->cpu_ns, .ticked_ns = thread->ticked_ns};
    thread->has_timer = timer_signal && timer_create(cpu_clock_of(thread->tid), &event, &thread->timer) == 0;
    if (thread->has_timer)
        timer_settime(thread->timer, 0, &(struct itimerspec){{0, EVERY_TICK_NS}, {0, EVERY_TICK_NS}}, NULL);
}

void stop_cpu_timer(struct thread *thread) {
    if (thread->has_timer) timer_delete(thread->timer);
    thread->has_timer = false;
}

/* A process that is mostly idle can afford more samples per CPU second, and needs them to be accurate. */
void set_cpu_utilization(double cores) { mean_stride = ticks_per_period * Py_MAX(MIN_UTILIZATION, Py_MIN(cores, 1.0)); }

static void locate_runtime(void) {
    runtime_address = (uintptr_t)dlsym(RTLD_DEFAULT, "_PyRuntime");
    runtime_size = 128 << 10; /* includes the GIL in all versions that have it there */
#ifdef __GLIBC__
    Dl_info info;
    const ElfW(Sym) *symbol = NULL;
    if (dladdr1((void *)runtime_address, &info, (void **)&symbol, RTLD_DL_SYMENT) && symbol)
        runtime_size = symbol->st_size;
#endif
}

bool cpu_start(int64_t period_ns) {
    struct timespec tick;
    if (clock_getres(CLOCK_MONOTONIC_COARSE, &tick) != 0) return false;
    tick_ns = Py_MAX(tick.tv_nsec, MILLISECOND);
    ticks_per_period = (double)period_ns / (double)tick_ns;
    set_cpu_utilization(0);
    if (!runtime_size) locate_runtime();
    return keep_timer_signal(0) || (errno = EBUSY, false);
}
