/* Tells the uploader how processes end: the stack of a crash, the status that is passed to `exit`, and which processes
 * the program kills itself.
 *
 * A program's own kills are observed in the C functions of `os.kill` and `os.killpg`. The kernel does not say who sent
 * a SIGKILL, and a list of pools would miss the next library. A wrapper in Python would appear in the traceback of
 * every signal that a process sends to itself.
 *
 * The crash handler has `SA_RESETHAND`. A JVM writes its report only if no earlier handler exists. With this flag it
 * calls ours once and then forgets it, so both the stack and the report are written.
 */
#include "exits.h"

#include "stacks.h"

#include <dlfcn.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/socket.h>

/* The crashed thread itself may hold the lock. */
constexpr int64_t MAX_LOCK_WAIT_NS = 200 * MILLISECOND;
/* The uploader reads the log once per second, and then waits up to two seconds for the server. */
constexpr int64_t MAX_DELIVERY_WAIT_NS = 4 * SECOND;
/* Other libraries' handlers run on this stack too, if they set SA_ONSTACK. Only the pages that are used take memory. */
constexpr size_t SIGNAL_STACK_BYTES = 256 * 1024;
constexpr size_t GUARD_BYTES = 64 * 1024;

static struct {
    pid_t process_id;
    int connection, timeout_ms;
    int64_t since, cpu_ns, queued_ns; /* the clocks after Python's last exit handler */
} status_receiver;
static struct sigaction previous_actions[NSIG];
static bool has_hooked, has_stack_key;
static pthread_key_t stack_key;
static volatile sig_atomic_t has_crashed;
static int exit_status = -1; /* until `exit` is called */

static bool pause_until(int64_t deadline) {
    nanosleep(&(struct timespec){0, MILLISECOND}, nullptr);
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
    while (process_id == 1 && log_header && !log_header->is_delivered && pause_until(began + MAX_DELIVERY_WAIT_NS)) {
    }
    log_unlock();
}

static void on_fatal_signal(int number, siginfo_t *info, void *context);

/* A runtime that starts later, such as a JVM, passes a crash to the previous handler, and writes its own report only if
 * there is none. It honours SA_RESETHAND, so it finds none when the signal recurs. */
static void install_handler(int number) {
    struct sigaction action = {.sa_sigaction = on_fatal_signal, .sa_flags = SA_SIGINFO | SA_RESTART | SA_ONSTACK};
    if (previous_actions[number].sa_handler == SIG_DFL) action.sa_flags |= SA_RESETHAND;
    sigfillset(&action.sa_mask);
    sigaction(number, &action, nullptr);
}

/* Ends the process as it would have ended without this handler. A fault recurs when the handler returns, so a core dump
 * has the original address and registers. */
static void on_fatal_signal(int number, siginfo_t *info, [[maybe_unused]] void *context) {
    struct sigaction current;
    sigaction(number, nullptr, &current);
    bool is_chained = current.sa_handler != SIG_DFL && current.sa_sigaction != on_fatal_signal;
    bool is_default = previous_actions[number].sa_handler == SIG_DFL;
    bool was_sent = !info || info->si_code <= 0;
    bool is_from_outside = info && was_sent && info->si_pid != getpid();
    if (is_default && process_id == 1 && is_from_outside) { /* the kernel would ignore it */
        if (!is_chained) install_handler(number);
        return;
    }
    /* A later handler gets the signal once more. If it passes it on again, it has no use for it. */
    if (!is_chained || !is_default || has_crashed) sigaction(number, &previous_actions[number], nullptr);
    if (!has_crashed && (is_default || !is_from_outside)) {
        has_crashed = true;
        if (is_recording) log_crash(number);
    }
    if (was_sent) raise(number);
}

/* No process survives a fault in the handlers of uWSGI and of the interpreter's faulthandler. Others, such as a JVM's,
 * recover from faults. */
static bool is_fatal_handler(int number, const struct sigaction *action) {
    Dl_info library, interpreter;
    if (!dladdr((void *)action->sa_handler, &library)) return false;
    if (library.dli_sname && strncmp(library.dli_sname, "uwsgi_", strlen("uwsgi_")) == 0) return number != SIGABRT;
    /* A faulthandler that was enabled later passes the signal on to this file's handler, which would be a loop. The
     * interpreter's other handler, that of `signal.signal`, has no SA_NODEFER. */
    return !has_hooked && action->sa_flags & SA_NODEFER && dladdr((void *)Py_IsInitialized, &interpreter) &&
           library.dli_fbase == interpreter.dli_fbase;
}

static void free_signal_stack(void *memory) {
    stack_t current;
    if (memory == MAP_FAILED || sigaltstack(nullptr, &current) != 0) return;
    bool is_installed = current.ss_sp == (char *)memory + GUARD_BYTES;
    if (!is_installed || sigaltstack(&(stack_t){.ss_flags = SS_DISABLE}, nullptr) == 0)
        munmap(memory, GUARD_BYTES + SIGNAL_STACK_BYTES);
}

/* Gives the calling thread an alternate stack, unless it has one. No handler can run on a stack that has overflowed. */
void ensure_signal_stack(void) {
    if (!has_stack_key || pthread_getspecific(stack_key)) return;
    stack_t current;
    char *memory = MAP_FAILED;
    if (sigaltstack(nullptr, &current) == 0 && current.ss_flags & SS_DISABLE)
        memory = mmap(nullptr, GUARD_BYTES + SIGNAL_STACK_BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    pthread_setspecific(stack_key, memory);
    if (memory != MAP_FAILED && mprotect(memory + GUARD_BYTES, SIGNAL_STACK_BYTES, PROT_READ | PROT_WRITE) == 0)
        sigaltstack(&(stack_t){.ss_sp = memory + GUARD_BYTES, .ss_size = SIGNAL_STACK_BYTES}, nullptr);
}

void hook_fatal_signals(void) {
    const int numbers[] = {SIGSEGV, SIGBUS, SIGILL, SIGFPE, SIGABRT};
    for (size_t index = 0; index < sizeof numbers / sizeof *numbers; index++) {
        struct sigaction action;
        if (sigaction(numbers[index], nullptr, &action) != 0) continue;
        if (action.sa_handler != SIG_DFL && !is_fatal_handler(numbers[index], &action)) continue;
        previous_actions[numbers[index]] = action;
        install_handler(numbers[index]);
    }
    if (!has_hooked) has_stack_key = pthread_key_create(&stack_key, free_signal_stack) == 0;
    has_hooked = true;
    ensure_signal_stack();
}

static void interrupt_wait([[maybe_unused]] int number) {
}

/* Returns how long the calling thread has waited for a core, or 0 if the kernel does not say. */
static int64_t read_queued_ns(void) {
    char text[64] = {0}, *second_field;
    if (!read_thread_file(current_tid(), "/schedstat", text, sizeof text - 1)) return 0;
    return (second_field = strchr(text, ' ')) ? strtoll(second_field, nullptr, 10) : 0;
}

/* Runs after the interpreter's finalization. Python's own exit handlers cannot know the status. */
static void send_exit_status(int status, void *) {
    exit_status = status & 0xFF;
    if (status_receiver.process_id != getpid()) return;
    struct sigaction previous;
    sigaction(SIGINT, &(struct sigaction){.sa_handler = interrupt_wait}, &previous); /* Ctrl-C ends only the wait */
    int64_t now = read_clock(CLOCK_MONOTONIC), cpu_ns = read_clock(CLOCK_PROCESS_CPUTIME_ID);
    int64_t queued_ns = read_queued_ns() - status_receiver.queued_ns;
    /* As in `delivery/protocol.py`. */
    int64_t trailer[] = {exit_status, now, now - status_receiver.since, cpu_ns - status_receiver.cpu_ns, queued_ns};
    if (send(status_receiver.connection, trailer, sizeof trailer, MSG_NOSIGNAL) == sizeof trailer)
        poll(&(struct pollfd){.fd = status_receiver.connection, .events = POLLIN}, 1, status_receiver.timeout_ms);
    sigaction(SIGINT, &previous, nullptr);
}

bool hook_exit(void) {
    int (*register_handler)(void (*)(int, void *), void *) = dlsym(RTLD_DEFAULT, "on_exit"); /* musl has none */
    return register_handler && register_handler(send_exit_status, nullptr) == 0;
}

void send_exit_status_to(int connection, int timeout_ms) {
    status_receiver.process_id = getpid();
    status_receiver.connection = connection;
    status_receiver.timeout_ms = timeout_ms;
    status_receiver.since = read_clock(CLOCK_MONOTONIC);
    status_receiver.cpu_ns = read_clock(CLOCK_PROCESS_CPUTIME_ID);
    status_receiver.queued_ns = read_queued_ns();
    if (exit_status >= 0) send_exit_status(exit_status, nullptr); /* uWSGI finalizes Python in a later exit handler */
}

constexpr int BUILTIN_DEFINITION = OBJECT_HEADER; /* the offset of PyCFunctionObject.m_ml */

typedef PyObject *(*fast_function)(PyObject *module, PyObject *const *arguments, Py_ssize_t count);

static fast_function original_kill, original_killpg, original_sys_exit;
static PyObject *on_kill, *on_sys_exit;

/* `sign` is -1 for a process group, as in kill(2). Returns false if the program's exception has arrived meanwhile. */
static bool announce_kill(PyObject *const *arguments, Py_ssize_t count, int sign) {
    if (!is_recording || count != 2 || !PyLong_Check(arguments[0]) || !PyLong_Check(arguments[1])) return true;
    int has_overflowed; /* the result is then -1, which is neither SIGKILL nor the id of a process */
    long number = PyLong_AsLongAndOverflow(arguments[1], &has_overflowed);
    long target = PyLong_AsLongAndOverflow(arguments[0], &has_overflowed);
    if (number != SIGKILL || labs((pid_t)target) <= 1 || !is_in_profiled_interpreter()) return true;
    Py_XDECREF(PyObject_CallFunction(on_kill, "l", sign * (long)(pid_t)target));
    return ignore_error();
}

static PyObject *observe_kill(PyObject *module, PyObject *const *arguments, Py_ssize_t count) {
    return announce_kill(arguments, count, 1) ? original_kill(module, arguments, count) : nullptr;
}

static PyObject *observe_killpg(PyObject *module, PyObject *const *arguments, Py_ssize_t count) {
    return announce_kill(arguments, count, -1) ? original_killpg(module, arguments, count) : nullptr;
}

static PyObject *observe_sys_exit(PyObject *module, PyObject *const *arguments, Py_ssize_t count) {
    if (is_recording && count == 1 && is_in_profiled_interpreter()) {
        Py_XDECREF(PyObject_CallFunctionObjArgs(on_sys_exit, arguments[0], nullptr));
        if (!ignore_error()) return nullptr;
    }
    return original_sys_exit(module, arguments, count);
}

/* The function stays the same object, so references that the program already has are covered too. */
static void replace_function(PyObject *function, fast_function hook, fast_function *original) {
    if (*original || !PyCFunction_Check(function) || PyCFunction_GetFlags(function) != METH_FASTCALL) return;
    PyMethodDef *definition = (PyMethodDef *)word_at(function, BUILTIN_DEFINITION);
    memcpy(original, &definition->ml_meth, sizeof hook);
    write_memory(&definition->ml_meth, &hook, sizeof hook); /* the table may be read-only */
}

void hook_kills(PyObject *kill, PyObject *killpg, PyObject *callback) {
    on_kill = Py_NewRef(callback);
    replace_function(kill, observe_kill, &original_kill);
    replace_function(killpg, observe_killpg, &original_killpg);
}

void hook_sys_exit(PyObject *sys_exit, PyObject *callback) {
    on_sys_exit = Py_NewRef(callback);
    replace_function(sys_exit, observe_sys_exit, &original_sys_exit);
}
