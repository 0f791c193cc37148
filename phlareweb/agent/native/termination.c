/* Wakes the flush thread, and lets it hand over the last samples when SIGTERM is about to end the process.
 *
 * The handler is installed only in place of the default action, below Python: `signal.getsignal` still returns SIG_DFL.
 * The process always dies by the signal. If a thread of the program holds the GIL, it dies at once, because that thread
 * would have to run on. Otherwise the receiving thread stops while the flush thread works.
 */
#include "native.h"

#include <signal.h>

#define FLUSH_TIMEOUT_NS (250 * MILLISECOND)

static atomic_int flush_requested;
static atomic_bool is_terminating, is_exiting;

void terminate_now(void) {
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGTERM);
    signal(SIGTERM, SIG_DFL);
    pthread_sigmask(SIG_UNBLOCK, &signals, NULL);
    raise(SIGTERM);
}

static bool program_holds_gil(void) {
    for (struct thread *thread = threads; thread < threads + thread_slots; thread++)
        if (has_thread_state(thread) && holds_gil(thread->state)) return true;
    return false;
}

static void on_sigterm(int number) {
    struct sigaction action;
    /* A library that installed its own handler may call the previous one, which it would not do for SIG_DFL. */
    if (sigaction(number, NULL, &action) != 0 || action.sa_handler != on_sigterm) return;
    if (is_exiting) return; /* without the profiler, the process would have exited already */
    if (is_recording && !program_holds_gil()) {
        is_terminating = true;
        request_flush();
        nanosleep(&(struct timespec){0, FLUSH_TIMEOUT_NS}, NULL);
    }
    terminate_now();
}

void hook_sigterm(void) {
    struct sigaction action;
    /* For process 1 the default action is to ignore the signal. */
    if (!is_recording || getpid() == 1 || sigaction(SIGTERM, NULL, &action) != 0 || action.sa_handler != SIG_DFL) return;
    action = (struct sigaction){.sa_handler = on_sigterm, .sa_flags = SA_RESTART | SA_ONSTACK};
    sigfillset(&action.sa_mask);
    sigaction(SIGTERM, &action, NULL);
}

void request_flush(void) {
    flush_requested = 1;
    futex_wake(&flush_requested);
}

bool wait_for_flush(int64_t timeout_ns) {
    futex_wait(&flush_requested, 0, timeout_ns);
    flush_requested = 0;
    return is_terminating;
}

void set_exiting(void) { is_exiting = true; }

void termination_reset(void) { flush_requested = is_terminating = is_exiting = false; }
