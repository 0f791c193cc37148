/* Lets a signal of the program interrupt a blocking system call although a timer's signal arrives with it.
 *
 * The kernel restarts an interrupted call or not by the flags of the first signal that it delivers. A thread that a
 * signal wakes runs for a moment, so its timer may expire, and that signal comes first. Its SA_RESTART would send the
 * thread back into the call. Python runs its handlers only after the call, so SIGTERM or Ctrl-C would have no effect.
 */
#include "restarts.h"

#include <sys/syscall.h>
#include <ucontext.h>

#if defined(__x86_64__)
static const unsigned char CALL_INSTRUCTION[] = {0x0f, 0x05};
#define NEXT_INSTRUCTION(registers) (registers).gregs[REG_RIP]
#define CALL_NUMBER(registers) (registers).gregs[REG_RAX]
#define SECOND_ARGUMENT(registers) (registers).gregs[REG_RSI]
#define CALL_RESULT(registers) (registers).gregs[REG_RAX]
#elif defined(__aarch64__)
static const unsigned char CALL_INSTRUCTION[] = {0x01, 0x00, 0x00, 0xd4};
#define NEXT_INSTRUCTION(registers) (registers).pc
#define CALL_NUMBER(registers) (registers).regs[8]
#define SECOND_ARGUMENT(registers) (registers).regs[1]
#define CALL_RESULT(registers) (registers).regs[0]
#endif

#ifdef CALL_NUMBER
/* From <linux/futex.h>, which musl does not ship. */
enum { FUTEX_WAIT = 0, FUTEX_WAIT_BITSET = 9, FUTEX_CMD_MASK = 127 };

/* The calls that signal(7) lists as restarted only with SA_RESTART. Others, such as clone, are always restarted. */
static const long INTERRUPTIBLE_CALLS[] = {
    SYS_read,    SYS_readv,   SYS_write,    SYS_writev,  SYS_ioctl,  SYS_openat,  SYS_wait4, SYS_waitid, SYS_accept,
    SYS_accept4, SYS_connect, SYS_recvfrom, SYS_recvmsg, SYS_sendto, SYS_sendmsg, SYS_flock, SYS_fcntl,
};

static bool is_interruptible(long number, long second_argument) {
    long operation = second_argument & FUTEX_CMD_MASK;
    if (number == SYS_futex) return operation == FUTEX_WAIT || operation == FUTEX_WAIT_BITSET;
    for (size_t index = 0; index < sizeof INTERRUPTIBLE_CALLS / sizeof *INTERRUPTIBLE_CALLS; index++)
        if (number == INTERRUPTIBLE_CALLS[index]) return true;
    return false;
}

/* Whether a handler without SA_RESTART will run as soon as the mask `blocked` is restored. */
static bool has_interrupting_signal(const sigset_t *blocked) {
    sigset_t pending;
    if (sigpending(&pending) != 0) return false;
    for (int number = 1; number < NSIG; number++) {
        struct sigaction action;
        if (sigismember(&pending, number) != 1 || sigismember(blocked, number) == 1) continue;
        if (sigaction(number, nullptr, &action) != 0 || action.sa_flags & SA_RESTART) continue;
        if (action.sa_handler != SIG_DFL && action.sa_handler != SIG_IGN) return true;
    }
    return false;
}

/* For a restart, the kernel has moved the thread back to the call's instruction. This moves it on, with EINTR. */
void keep_interruption(ucontext_t *context, bool waits_for_lock) {
    mcontext_t *registers = &context->uc_mcontext;
    if (!is_interruptible((long)CALL_NUMBER(*registers), (long)SECOND_ARGUMENT(*registers))) return;
    /* Another thread may have taken the signal since this one has blocked it. A lock's wait is therefore always
     * interrupted, which is harmless: Python runs the handlers, if any, and waits again. */
    bool is_retried = waits_for_lock && CALL_NUMBER(*registers) == SYS_futex;
    if (!is_retried && !has_interrupting_signal(&context->uc_sigmask)) return;
    if (current_tid() != process_id) return; /* Python's handlers run in the main thread */
    const unsigned char *instruction = (const unsigned char *)NEXT_INSTRUCTION(*registers);
    for (size_t at = 0; at < sizeof CALL_INSTRUCTION; at++)
        if (instruction[at] != CALL_INSTRUCTION[at]) return;
    NEXT_INSTRUCTION(*registers) += sizeof CALL_INSTRUCTION;
    CALL_RESULT(*registers) = -EINTR;
}
#else
void keep_interruption(ucontext_t *context, bool waits_for_lock) {
    (void)context, (void)waits_for_lock;
}
#endif
