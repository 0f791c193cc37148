/* Tells the uploader how the process ends: the stack of a crash, and the status that is passed to `exit`. */
#include "exits.h"

#include "stacks.h"

#include <dlfcn.h>
#include <poll.h>
#include <signal.h>
#include <sys/socket.h>

/* The crashed thread itself may hold the lock. */
#define MAX_LOCK_WAIT_NS (200 * MILLISECOND)
/* The uploader reads the log once per second, and then waits up to two seconds for the server. */
#define MAX_DELIVERY_WAIT_NS (4 * SECOND)

static struct { pid_t process_id; int connection, timeout_ms; } status_receiver;
static struct sigaction previous_actions[NSIG];
static bool has_hooked;

static bool pause_until(int64_t deadline) {
    nanosleep(&(struct timespec){0, MILLISECOND}, NULL);
    return read_clock(CLOCK_MONOTONIC) < deadline;
}

static void log_crash(int number) {
    int64_t began = read_clock(CLOCK_MONOTONIC);
    while (!log_try_lock())
        if (!pause_until(began + MAX_LOCK_WAIT_NS)) return;
    log_stack(EVENT_CRASH, current_tid(), PyGILState_GetThisThreadState(), READ_SAFELY);
    log_unlock(); /* publishes the stack before the signal */
    log_lock();
    if (log_header) log_header->fatal_signal = (uint64_t)number;
    /* When process 1 ends, the kernel kills the uploader. The lock keeps the log mapped meanwhile. */
    while (process_id == 1 && log_header && !log_header->is_delivered && pause_until(began + MAX_DELIVERY_WAIT_NS)) {}
    log_unlock();
}

/* Ends the process as the previous action would have. A fault recurs when the handler returns, so a core dump has the
 * original address and registers. */
static void on_fatal_signal(int number, siginfo_t *info, void *context) {
    (void)context;
    bool was_sent = !info || info->si_code <= 0;
    bool is_default = previous_actions[number].sa_handler == SIG_DFL;
    if (is_default && process_id == 1 && info && was_sent && info->si_pid != 1) return; /* as the kernel would */
    sigaction(number, &previous_actions[number], NULL);
    if (is_recording && (is_default || !was_sent)) log_crash(number);
    if (was_sent) raise(number);
}

/* No process survives a fault in the handlers of uWSGI and of the interpreter's faulthandler. Others, such as a JVM's,
 * recover from faults. */
static bool is_fatal_handler(int number, void (*handler)(int)) {
    Dl_info library, interpreter;
    if (number == SIGABRT || !dladdr((void *)handler, &library)) return false;
    if (library.dli_sname && strncmp(library.dli_sname, "uwsgi_", strlen("uwsgi_")) == 0) return true;
    /* A faulthandler that was enabled later passes the signal on to this file's handler, which would be a loop. */
    return !has_hooked && dladdr((void *)Py_IsInitialized, &interpreter) &&
           library.dli_fbase == interpreter.dli_fbase;
}

void hook_fatal_signals(void) {
    const int numbers[] = {SIGSEGV, SIGBUS, SIGILL, SIGFPE, SIGABRT};
    for (size_t index = 0; index < sizeof numbers / sizeof *numbers; index++) {
        struct sigaction action;
        if (sigaction(numbers[index], NULL, &action) != 0) continue;
        if (action.sa_handler != SIG_DFL && !is_fatal_handler(numbers[index], action.sa_handler)) continue;
        previous_actions[numbers[index]] = action;
        action = (struct sigaction){.sa_sigaction = on_fatal_signal, .sa_flags = SA_SIGINFO | SA_RESTART | SA_ONSTACK};
        sigfillset(&action.sa_mask);
        sigaction(numbers[index], &action, NULL);
    }
    has_hooked = true;
}

static void interrupt_wait(int number) { (void)number; }

/* Runs after the interpreter's finalization. Python's own exit handlers cannot know the status. */
static void send_exit_status(int status, void *unused) {
    (void)unused;
    if (status_receiver.process_id != getpid()) return;
    struct sigaction previous;
    sigaction(SIGINT, &(struct sigaction){.sa_handler = interrupt_wait}, &previous); /* Ctrl-C ends only the wait */
    if (send(status_receiver.connection, &(uint8_t){(uint8_t)status}, 1, MSG_NOSIGNAL) == 1)
        poll(&(struct pollfd){.fd = status_receiver.connection, .events = POLLIN}, 1, status_receiver.timeout_ms);
    sigaction(SIGINT, &previous, NULL);
}

bool hook_exit(void) {
    int (*register_handler)(void (*)(int, void *), void *) = dlsym(RTLD_DEFAULT, "on_exit"); /* musl has none */
    return register_handler && register_handler(send_exit_status, NULL) == 0;
}

void send_exit_status_to(int connection, int timeout_ms) {
    status_receiver.process_id = getpid();
    status_receiver.connection = connection;
    status_receiver.timeout_ms = timeout_ms;
}
