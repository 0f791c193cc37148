/* A timer on each thread's CPU clock, and the signal that the timers raise. */
#include "timers.h"

#ifndef sigev_notify_thread_id
#define sigev_notify_thread_id _sigev_un._tid
#endif

constexpr int64_t EVERY_TICK_NS = 50 * MICROSECOND;

int64_t tick_ns;

static int timer_signal;
static void (*on_timer)(int, siginfo_t *, void *);

/* Installs the handler unless the program uses the signal. Returns whether it is installed. */
static bool claim_signal(int number) {
    struct sigaction action;
    if (sigaction(number, nullptr, &action) != 0) return false;
    if (action.sa_sigaction == on_timer) return true;
    if (action.sa_handler != SIG_DFL) return false;
    action = (struct sigaction){.sa_sigaction = on_timer, .sa_flags = SA_SIGINFO | SA_RESTART | SA_ONSTACK};
    sigfillset(&action.sa_mask);
    return sigaction(number, &action, nullptr) == 0;
}

/* Moves the timers to another signal if the program has taken theirs, or is about to take `wanted_by_program`.
 *
 * SIGURG is the first choice: few programs use it, and it is ignored by default, so it is harmless if the program
 * resets all handlers. SIGPROF stays free for the program's own profiler. */
bool move_timer_signal(int wanted_by_program) {
    if (timer_signal && timer_signal != wanted_by_program && claim_signal(timer_signal)) return false;
    const int choices[] = {SIGURG, SIGRTMAX - 5, SIGRTMAX - 6, SIGRTMAX - 7};
    timer_signal = 0;
    for (size_t index = 0; index < sizeof choices / sizeof *choices && !timer_signal; index++)
        if (choices[index] != wanted_by_program && claim_signal(choices[index])) timer_signal = choices[index];
    return true;
}

/* uWSGI starts its threads with all signals blocked. */
void unblock_timer_signal(void) {
    sigset_t signals;
    sigemptyset(&signals);
    if (sigaddset(&signals, timer_signal) == 0) pthread_sigmask(SIG_UNBLOCK, &signals, nullptr);
}

void start_timer(struct cpu_timer *timer, pid_t tid, int value) {
    struct sigevent event = {.sigev_notify = SIGEV_THREAD_ID, .sigev_signo = timer_signal};
    event.sigev_value.sival_int = value;
    event.sigev_notify_thread_id = tid;
    timer->exists = timer_signal && timer_create(cpu_clock_of(tid), &event, &timer->id) == 0;
    if (timer->exists)
        timer_settime(timer->id, 0, &(struct itimerspec){{0, EVERY_TICK_NS}, {0, EVERY_TICK_NS}}, nullptr);
}

void stop_timer(struct cpu_timer *timer) {
    if (timer->exists) timer_delete(timer->id);
    timer->exists = false;
}

bool timers_start(void (*handler)(int, siginfo_t *, void *)) {
    struct timespec tick;
    if (clock_getres(CLOCK_MONOTONIC_COARSE, &tick) != 0) return false;
    tick_ns = Py_MAX(tick.tv_nsec, MILLISECOND);
    on_timer = handler;
    move_timer_signal(0);
    return timer_signal || (errno = EBUSY, false);
}
