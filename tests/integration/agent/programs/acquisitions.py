"""Acquires a lock in every way, each in a function of its own, and prints how long each function took."""

import json
import threading
import time

SECONDS = 0.1
lock = threading.Lock()


def hold_without_blocking():
    assert lock.acquire(False)
    time.sleep(SECONDS)
    lock.release()


def hold_without_arguments():
    lock.acquire()
    time.sleep(SECONDS)
    lock.release()


def fail_without_blocking():
    lock.acquire()
    assert not lock.acquire(False)
    assert not lock.acquire(blocking=False)
    time.sleep(SECONDS)
    lock.release()


def time_out():
    with lock:
        assert not lock.acquire(True, SECONDS)


def wait_for_release():
    lock.acquire()
    threading.Timer(10 * SECONDS, lock.release).start()
    lock.acquire(timeout=60)
    lock.release()


durations_ns = {}
for function in (hold_without_blocking, hold_without_arguments, fail_without_blocking, time_out, wait_for_release):
    began_ns = time.monotonic_ns()
    function()
    durations_ns[function.__name__] = time.monotonic_ns() - began_ns
print(json.dumps(durations_ns))
