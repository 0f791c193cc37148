"""Calls that each wait for one thing. Prints the time that the last one waited for a core, by its own clocks."""

import asyncio
import os
import socket
import subprocess
import sys
import threading
import time

from phlareweb import agent

SECONDS = 1.5


def spin(seconds):
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        pass


def sleep():
    time.sleep(SECONDS)


def lock():
    held = threading.Lock()
    held.acquire()
    held.acquire(timeout=SECONDS)


def network():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(SECONDS)
        try:
            listener.accept()
        except TimeoutError:
            return


def task_sleep():
    asyncio.run(asyncio.sleep(SECONDS))


def gil():
    sys.setswitchinterval(10)
    threading.Thread(target=spin, args=[SECONDS]).start()
    time.sleep(0.01)


def core():
    spin(2 * SECONDS)


def call(function):
    with agent.call(function.__name__):
        function()


if __name__ == "__main__":
    threads = [threading.Thread(target=call, args=[function]) for function in (sleep, lock, network, task_sleep)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    call(gil)
    os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
    rivals = [subprocess.Popen(["sh", "-c", "while :; do :; done"]) for _ in range(4)]
    try:
        start = time.monotonic() - time.thread_time()
        call(core)
        print(time.monotonic() - time.thread_time() - start)
    finally:
        for rival in rivals:
            rival.kill()
            rival.wait()
