/* The table of the process's threads, and the CPU time that the kernel counted for each. */
#include "native.h"

#include <dirent.h>
#include <dlfcn.h>
#include <pthread.h>
#include <signal.h>

struct thread *threads;
int thread_slots;
THREAD_LOCAL struct thread *this_thread;

static pthread_key_t exit_key;
static int64_t explained_ns;            /* the process's CPU time before the start, plus that of registered threads */
static int64_t reported_unexplained_ns;

/* The kernel's encoding of a thread's CPU clock. pthread_getcpuclockid is undefined for a thread that has ended. */
clockid_t cpu_clock_of(pid_t tid) { return (clockid_t)(~(unsigned)tid << 3 | 6); }

static struct thread *find_thread(pid_t tid) {
    for (int slot = 0; slot < thread_slots; slot++)
        if (threads[slot].tid == tid) return &threads[slot];
    return NULL;
}

/* Returns the entry of a thread, which is added if necessary; NULL if the thread has ended or the table is full. */
static struct thread *add_thread(pid_t tid) {
    struct thread *thread = find_thread(tid);
    if (thread) return thread;
    int64_t cpu_ns = read_clock(cpu_clock_of(tid)), now = read_clock(CLOCK_MONOTONIC);
    if (cpu_ns < 0) return NULL;
    if (!(thread = find_thread(0))) {
        if (thread_slots == MAX_THREADS) return NULL;
        thread = &threads[thread_slots++];
    }
    *thread = (struct thread){.tid = tid, .cpu_ns = cpu_ns, .active_at = now, .wall_at = now, .stride = 1};
    start_cpu_timer(thread);
    return thread;
}

bool update_cpu_clock(struct thread *thread, int64_t now) {
    int64_t cpu_ns = read_clock(cpu_clock_of(thread->tid)), used_ns = cpu_ns - thread->cpu_ns;
    if (used_ns > 0) {
        thread->cpu_ns = cpu_ns;
        thread->unreported_ns += used_ns;
        thread->active_at = now;
        explained_ns += used_ns;
    }
    return used_ns >= 0;
}

static void log_cpu_time(struct thread *thread, bool has_ended) {
    if (thread->is_profiler || !(thread->unreported_ns || has_ended)) return;
    log_metered_times(thread);
    struct event *event = log_append(EVENT_CPU_TIME, thread->tid, 0);
    if (!event) return;
    event->value = thread->unreported_ns;
    event->detail = has_ended;
    thread->unreported_ns = 0;
}

static void remove_thread(struct thread *thread) {
    stop_cpu_timer(thread);
    log_cpu_time(thread, true);
    thread->tid = 0;
}

static void on_thread_exit(void *unused) {
    (void)unused;
    log_lock();
    struct thread *thread = find_thread(current_tid());
    if (thread) {
        update_cpu_clock(thread, 0);
        record_final_core_waits(thread);
        remove_thread(thread);
    }
    this_thread = NULL;
    log_unlock();
}

void set_thread_state(struct thread *thread, PyThreadState *state) {
    thread->state = state;
    thread->state_owner = state ? native_id_of(state) : 0;
}

bool has_thread_state(struct thread *thread) {
    return thread->tid && thread->state && !thread->is_profiler && native_id_of(thread->state) == thread->state_owner;
}

void register_this_thread(bool is_profiler) {
    log_lock();
    struct thread *thread = this_thread = is_recording ? add_thread(current_tid()) : NULL;
    if (thread) {
        set_thread_state(thread, PyGILState_GetThisThreadState());
        thread->is_profiler = is_profiler;
        if (is_profiler) stop_cpu_timer(thread);
    }
    log_unlock();
    is_in_profiler = is_profiler;
    pthread_setspecific(exit_key, &exit_key);
}

bool start_hidden_thread(void *(*function)(void *), int argument) {
    pthread_t thread;
    sigset_t all, previous;
    sigfillset(&all); /* the program's signals must go to the program's threads */
    pthread_sigmask(SIG_SETMASK, &all, &previous);
    int error = pthread_create(&thread, NULL, function, (void *)(intptr_t)argument);
    pthread_sigmask(SIG_SETMASK, &previous, NULL);
    if (error == 0) pthread_detach(thread);
    return (errno = error) == 0;
}

/* Finds the threads that ran Python code before the start, and those that `threading` did not start. */
void register_python_threads(void) {
    PyThreadState *(*first)(PyInterpreterState *) = dlsym(RTLD_DEFAULT, "PyInterpreterState_ThreadHead");
    PyThreadState *(*next)(PyThreadState *) = dlsym(RTLD_DEFAULT, "PyThreadState_Next");
    if (!first || !next) return;
    log_lock();
    for (PyThreadState *state = first(PyInterpreterState_Get()); state && is_recording; state = next(state)) {
        /* Until a new thread runs, its state has the id of the thread that created it. */
        pid_t tid = is_running_python(state) ? (pid_t)native_id_of(state) : 0;
        struct thread *thread = tid ? add_thread(tid) : NULL;
        if (thread) set_thread_state(thread, state);
    }
    log_unlock();
}

void register_unknown_threads(void) {
    DIR *tasks = opendir("/proc/self/task");
    if (!tasks) return;
    for (struct dirent *entry; (entry = readdir(tasks));) {
        pid_t tid = atoi(entry->d_name);
        log_lock();
        if (tid && is_recording) add_thread(tid);
        log_unlock();
    }
    closedir(tasks);
}

void restart_cpu_timers(void) {
    for (struct thread *thread = threads; thread < threads + thread_slots; thread++) {
        stop_cpu_timer(thread);
        if (thread->tid && !thread->is_profiler) start_cpu_timer(thread);
    }
}

int64_t update_cpu_clocks(int64_t now) {
    for (struct thread *thread = threads; thread < threads + thread_slots; thread++)
        if (thread->tid && !update_cpu_clock(thread, now)) remove_thread(thread);
    return read_clock(CLOCK_PROCESS_CPUTIME_ID) - explained_ns;
}

void log_cpu_times(void) {
    int64_t unexplained_ns = update_cpu_clocks(read_clock(CLOCK_MONOTONIC));
    for (struct thread *thread = threads; thread < threads + thread_slots; thread++)
        if (thread->tid) log_cpu_time(thread, false);
    /* The clocks are not read at one instant, so a small difference means nothing. */
    if (unexplained_ns - reported_unexplained_ns < MILLISECOND) return;
    struct event *event = log_append(EVENT_CPU_TIME, 0, 0);
    if (!event) return;
    event->value = unexplained_ns - reported_unexplained_ns;
    reported_unexplained_ns = unexplained_ns;
}

bool threads_open(void) {
    if (threads) return true;
    return (errno = pthread_key_create(&exit_key, on_thread_exit)) == 0 &&
           (threads = map_zeroed(MAX_THREADS * sizeof *threads));
}

void threads_start(void) {
    explained_ns = read_clock(CLOCK_PROCESS_CPUTIME_ID);
    reported_unexplained_ns = 0;
}

void threads_stop(void) {
    for (struct thread *thread = threads; thread < threads + thread_slots; thread++) {
        stop_cpu_timer(thread);
        thread->tid = 0;
    }
    thread_slots = 0;
}

/* A child inherits neither threads nor timers. */
void threads_reset_after_fork(void) {
    thread_slots = 0;
    this_thread = NULL;
}
