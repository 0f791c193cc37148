/* A timer on each thread's CPU clock, and the signals that the timers raise. No signal of the program may be lost or
 * delayed by them, and no system call may be restarted or interrupted.
 *
 * A timer signals the thread itself only if the kernel raises that signal on the thread's return to user space. A
 * system call has then already ended, or been interrupted by another signal. In the second case, the first handler that
 * the kernel sets up decides whether the call is restarted, and that is the timer's. It has no SA_RESTART: Python runs
 * its handlers only after the call has returned, so a restart would swallow the program's signal.
 *
 * On other kernels, and for a thread that blocks the signal, the timer signals the relay thread instead. That reads the
 * stack from outside and a moment later, so it is less accurate for short functions and for system calls.
 */
#include "timers.h"

#include <dlfcn.h>
#include <sys/syscall.h>

#ifndef sigev_notify_thread_id
#define sigev_notify_thread_id _sigev_un._tid
#endif

constexpr int64_t EVERY_TICK_NS = 50 * MICROSECOND;
/* glibc and musl reserve this signal for the helper threads of their own timers, so no program can use it. Their
 * functions reject it, and the system calls take a set of 64 bits. */
constexpr int RELAY_SIGNAL = 32;
static const uint64_t relay_signals = (uint64_t)1 << (RELAY_SIGNAL - 1);

int64_t tick_ns;
struct hidden_thread relay_thread;

static atomic_int timer_signal; /* 0: all timers are relayed */
static bool signals_threads;
static tick_handler on_tick;
static _Atomic pid_t relay_tid; /* valid while the thread exists */
static _Atomic(void (*)(int)) python_handler;
static _Atomic uint64_t python_signals; /* bit `number - 1` is set if that is the signal's handler */

static void on_timer_signal([[maybe_unused]] int number, siginfo_t *info, [[maybe_unused]] void *context) {
    int saved_errno = errno;
    if (info->si_code == SI_TIMER) on_tick((unsigned)info->si_value.sival_int, false);
    errno = saved_errno;
}

/* Installs the handler unless the program uses the signal. Returns whether it is installed.
 *
 * Its mask is empty, because the kernel passes a pending signal to another thread as soon as this one blocks it. */
static bool claim_signal(int number) {
    struct sigaction action;
    if (sigaction(number, nullptr, &action) != 0) return false;
    if (action.sa_sigaction == on_timer_signal) return true;
    if (action.sa_handler != SIG_DFL) return false;
    action = (struct sigaction){.sa_sigaction = on_timer_signal, .sa_flags = SA_SIGINFO | SA_ONSTACK};
    return sigaction(number, &action, nullptr) == 0;
}

/* A handler in C may call `exit` or `longjmp`, which must not happen while this thread holds the lock. The
 * interpreter's only sets a flag. In another thread it might set that too late, after this one has begun to wait. */
void defer_foreign_handlers(void) {
    uint64_t deferred = ~python_signals;
    syscall(SYS_rt_sigprocmask, SIG_BLOCK, &deferred, nullptr, sizeof deferred);
}

void check_handlers(void) {
    for (uint64_t rest = python_signals; rest; rest &= rest - 1) {
        struct sigaction action;
        if (sigaction(__builtin_ctzll(rest) + 1, nullptr, &action) != 0 || action.sa_handler != python_handler)
            python_signals &= ~(rest & -rest);
    }
}

/* A server that embeds the interpreter has its handlers in the same file, but installs them with other flags. */
void note_python_handler(int number) {
    struct sigaction action;
    Dl_info library, interpreter;
    if (number < 1 || number > 64 || sigaction(number, nullptr, &action) != 0) return;
    if (!python_handler && (action.sa_flags & (SA_ONSTACK | SA_SIGINFO | SA_NODEFER)) == SA_ONSTACK &&
        dladdr((void *)action.sa_handler, &library) && dladdr((void *)Py_IsInitialized, &interpreter) &&
        library.dli_fbase == interpreter.dli_fbase)
        python_handler = action.sa_handler;
    if (python_handler && action.sa_handler == python_handler) python_signals |= (uint64_t)1 << (number - 1);
}

/* Moves the timers to another signal if the program has taken theirs, or is about to take `wanted_by_program`.
 *
 * SIGURG is the first choice: few programs use it, and it is ignored by default, so it is harmless if the program
 * resets all handlers. SIGPROF stays free for the program's own profiler. */
bool move_timer_signal(int wanted_by_program) {
    if (!signals_threads) return false;
    if (timer_signal && timer_signal != wanted_by_program && claim_signal(timer_signal)) return false;
    const int choices[] = {SIGURG, SIGRTMAX - 5, SIGRTMAX - 6, SIGRTMAX - 7};
    timer_signal = 0;
    for (size_t index = 0; index < sizeof choices / sizeof *choices && !timer_signal; index++)
        if (choices[index] != wanted_by_program && claim_signal(choices[index])) timer_signal = choices[index];
    return true;
}

static sigset_t timer_signals(void) {
    sigset_t signals;
    sigemptyset(&signals);
    if (timer_signal) sigaddset(&signals, timer_signal);
    return signals;
}

bool blocks_timer_signal(void) {
    sigset_t blocked;
    return timer_signal && pthread_sigmask(SIG_BLOCK, nullptr, &blocked) == 0 && sigismember(&blocked, timer_signal);
}

void unblock_timer_signal(void) {
    sigset_t signals = timer_signals();
    pthread_sigmask(SIG_UNBLOCK, &signals, nullptr);
}

/* A timer has at most one pending signal. The thread's own signals are dequeued before those of the process. */
void discard_timer_signal(void) {
    sigset_t signals = timer_signals();
    siginfo_t info;
    if (sigtimedwait(&signals, &info, &(struct timespec){}) > 0 && info.si_code != SI_TIMER)
        kill(process_id, info.si_signo); /* it was the program's */
}

static void *relay_until_stopped(void *) {
    pthread_setname_np(pthread_self(), "phlare-relay");
    syscall(SYS_rt_sigprocmask, SIG_BLOCK, &relay_signals, nullptr, sizeof relay_signals);
    relay_tid = current_tid();
    while (!relay_thread.is_stopping) {
        siginfo_t info;
        long number = syscall(SYS_rt_sigtimedwait, &relay_signals, &info, nullptr, sizeof relay_signals);
        if (number == RELAY_SIGNAL && info.si_code == SI_TIMER) on_tick((unsigned)info.si_value.sival_int, true);
    }
    return nullptr;
}

/* The signal would end the process if it arrived before the thread has blocked it. */
bool start_relay(void) {
    if (relay_thread.exists) return true;
    relay_tid = 0;
    if (!start_hidden_thread(&relay_thread, relay_until_stopped)) return false;
    while (!relay_tid)
        nanosleep(&(struct timespec){0, 50 * MICROSECOND}, nullptr);
    return true;
}

void stop_relay(void) {
    if (!relay_thread.exists) return;
    relay_thread.is_stopping = true;
    syscall(SYS_tgkill, process_id, relay_tid, RELAY_SIGNAL);
    pthread_join(relay_thread.handle, nullptr);
    relay_thread.exists = false;
}

void start_timer(struct cpu_timer *timer, pid_t tid, int value, bool blocks_signal) {
    timer->is_relayed = blocks_signal || !timer_signal;
    struct sigevent event = {.sigev_notify = SIGEV_THREAD_ID, .sigev_value.sival_int = value};
    event.sigev_signo = timer->is_relayed ? RELAY_SIGNAL : timer_signal;
    event.sigev_notify_thread_id = !timer->is_relayed ? tid : relay_thread.exists ? relay_tid : 0;
    timer->exists = event.sigev_notify_thread_id && timer_create(cpu_clock_of(tid), &event, &timer->id) == 0;
    if (timer->exists)
        timer_settime(timer->id, 0, &(struct itimerspec){{0, EVERY_TICK_NS}, {0, EVERY_TICK_NS}}, nullptr);
}

void stop_timer(struct cpu_timer *timer) {
    if (timer->exists) timer_delete(timer->id);
    timer->exists = false;
}

bool timers_start(tick_handler handler, bool may_signal_threads) {
    struct timespec tick;
    if (clock_getres(CLOCK_MONOTONIC_COARSE, &tick) != 0) return false;
    tick_ns = Py_MAX(tick.tv_nsec, MILLISECOND);
    on_tick = handler;
    signals_threads = may_signal_threads;
    move_timer_signal(0);
    return timer_signal || !may_signal_threads || (errno = EBUSY, false);
}
