"""Sends signals to a main thread that is blocked, and prints what became of them as JSON.

``signalled.py lost KIND THREADS SIGNALS SEED`` counts the signals whose handler did not run.
``signalled.py collected SECONDS`` lists the signals that a program which blocks them all finds pending.
``signalled.py interrupted SECONDS`` counts the blocking calls of the C library that failed without a signal.

A profiler's timer expires during about one wake-up in 500, so a few thousand signals show a fault.
"""

import ctypes
import fcntl
import json
import multiprocessing
import os
import queue
import random
import select
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import suppress
from functools import partial

FOREVER = 3600
#: A signal is lost if the thread is still asleep after this many seconds, twice.
PATIENCE = 2
MAX_LOST = 3


def full_socket():
    near, far = socket.socketpair()
    near.setblocking(False)
    with suppress(BlockingIOError):
        while True:
            near.send(bytes(4096))
    near.setblocking(True)
    return near, far


def accept():
    return socket.create_server(("127.0.0.1", 0)).accept


def recv():
    ends = socket.socketpair()
    return lambda: ends[0].recv(1)


def send():
    ends = full_socket()
    return lambda: ends[0].send(bytes(4096))


def sendfile():
    ends, file = full_socket(), tempfile.TemporaryFile()  # noqa: SIM115  open until the exit
    file.truncate(65536)
    return lambda: os.sendfile(ends[0].fileno(), file.fileno(), 0, 65536)


def read():
    return partial(os.read, os.pipe()[0], 1)


def splice():
    return partial(os.splice, os.pipe()[0], os.pipe()[1], 1)


def child():
    process = subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
    return lambda: os.waitpid(process.pid, 0)


def flock():
    holder = tempfile.NamedTemporaryFile()  # noqa: SIM115  open until the exit
    fcntl.flock(holder, fcntl.LOCK_EX)
    descriptor = os.open(holder.name, os.O_RDONLY)
    return lambda: (holder, fcntl.flock(descriptor, fcntl.LOCK_EX))


def lock():
    held = threading.Lock()
    held.acquire()
    return held.acquire


def simple_queue():
    return queue.SimpleQueue().get


def semaphore():
    return multiprocessing.get_context("fork").Semaphore(0).acquire


def sleep():
    return partial(time.sleep, FOREVER)


def poll():
    return select.poll().poll


KINDS = {
    kind.__name__: kind
    for kind in (accept, recv, send, sendfile, read, splice, child, flock, lock, simple_queue, semaphore, sleep, poll)
}


def send_signals(pid, ready, count, seed):
    """Return the number of signals that were sent, and of those after which the thread slept on."""
    pauses, status = random.Random(seed), os.open(f"/proc/{pid}/task/{pid}/stat", os.O_RDONLY)

    def is_asleep():
        return os.pread(status, 200, 0).rpartition(b") ")[2][:1] == b"S"

    def has_reacted():
        return bool(select.select([ready], [], [], PATIENCE)[0])

    sent = lost = 0
    while os.read(ready, 100) and sent < count and lost < MAX_LOST:
        # The thread may be asleep before it is in the call, as when it waits for the GIL. Python loses a signal then.
        for _ in range(2):
            time.sleep(pauses.uniform(0, 0.0001))
            while not is_asleep():
                time.sleep(0.0001)
        os.kill(pid, signal.SIGTERM)
        sent += 1
        while not has_reacted():
            if is_asleep() and not has_reacted() and is_asleep():
                lost += 1
                os.kill(pid, signal.SIGTERM)
    return {"sent": sent, "lost": lost}


def exit_once(number, _frame):
    signal.signal(number, signal.SIG_IGN)
    sys.exit()


def lost(kind, threads, count, seed):
    sender = subprocess.Popen(
        [sys.executable, "-I", __file__, "sender", str(os.getpid()), count, seed], stdin=subprocess.PIPE, bufsize=0
    )
    wait = KINDS[kind]()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    signal.signal(signal.SIGUSR1, exit_once)
    for _ in range(int(threads)):
        threading.Thread(target=threading.Event().wait, daemon=True).start()
    while True:
        try:
            sender.stdin.write(b"r")
            wait()
        except KeyboardInterrupt:
            pass


def sender(pid, count, seed):
    """Runs without a profiler."""
    print(json.dumps(send_signals(int(pid), sys.stdin.fileno(), int(count), int(seed))), flush=True)
    with suppress(ProcessLookupError):
        while os.getppid() == int(pid):
            os.kill(int(pid), signal.SIGUSR1)
            select.select([sys.stdin], [], [], PATIENCE)


def compute(seconds):
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        sorted(range(300))


def collected(seconds):
    def work():
        compute(float(seconds))
        pending.extend(signal.sigpending())
        masks.append(signal.pthread_sigmask(signal.SIG_BLOCK, []))

    pending, masks = [], []
    signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    (thread := threading.Thread(target=work)).start()
    thread.join()
    work()
    os.kill(os.getpid(), signal.SIGURG)
    received = signal.sigwaitinfo(signal.valid_signals())
    is_own = (received.si_signo, received.si_pid) == (signal.SIGURG, os.getpid())
    print(json.dumps({"pending": pending, "inherits_mask": masks[0] == masks[1], "receives_own": is_own}))


def interrupted(seconds):
    """ctypes does not retry after EINTR. ``cat`` returns each byte, so most reads block."""
    libc, byte = ctypes.CDLL(None), ctypes.create_string_buffer(1)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as echo:
        calls, failed, end = 0, 0, time.thread_time() + float(seconds)
        while time.thread_time() < end:
            libc.write(echo.stdin.fileno(), byte, 1)
            failed += (libc.read(echo.stdout.fileno(), byte, 1) != 1) + (libc.usleep(1) != 0)
            calls += 2
    print(json.dumps({"calls": calls, "failed": failed}))


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
