"""Programs that never end, one for each function. Each has the string SECRET in a variable."""

import asyncio
import fcntl
import logging
import multiprocessing
import os
import queue
import re
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

PASSWORD = "secret".upper()
accounts, audit = threading.Lock(), threading.Lock()
both_hold = threading.Barrier(2)


def transfer():
    with accounts:  # first of transfer
        both_hold.wait()
        with audit:  # second of transfer
            pass


def report():
    with audit:  # first of report
        both_hold.wait()
        with accounts:  # second of report
            pass


def two_locks():
    threads = [threading.Thread(target=transfer), threading.Thread(target=report)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def two_locks_with_main():
    threading.Thread(target=report).start()
    try:
        transfer()
    finally:
        time.sleep(0.5)  # a cleanup, during which no lock is held


def two_locks_at_exit():
    threading.Thread(target=transfer).start()
    threading.Thread(target=report).start()


async def lock_across_await():
    async def refresh():
        with accounts:  # held across the await
            await asyncio.sleep(0.05)

    async def read():
        with accounts:  # blocks the loop
            pass

    await asyncio.gather(refresh(), read())


def exhausted_pool():
    def parent_job():
        both_hold.wait()
        return pool.submit(print).result()

    pool = ThreadPoolExecutor(2)
    for future in [pool.submit(parent_job) for _ in range(2)]:
        future.result()


async def blocked_loop():
    async def download():
        time.sleep(1000)

    await asyncio.gather(asyncio.sleep(1000), download())


async def spinning_regex():
    def validate():
        re.match(r"(a+)+$", "a" * 64 + PASSWORD)

    await asyncio.sleep(0.05)
    await asyncio.to_thread(validate)


def full_pipe():
    child = subprocess.Popen(["head", "-c", "1000000", "/dev/zero"], stdout=subprocess.PIPE)
    child.wait()


def application(environ, start_response):
    with accounts:  # of every request
        if environ["PATH_INFO"] == "/export":
            time.sleep(1000)
    start_response("200 OK", [])
    return [b""]


def contended_jobs():
    from phlareweb import agent

    @agent.call("refresh")
    def refresh():
        with accounts:
            both_hold.wait()
            time.sleep(1000)

    threading.Thread(target=refresh).start()
    both_hold.wait()
    with agent.call("checkout"), accounts:
        pass


def forgotten_task_done():
    def consume():
        while True:
            jobs.get()

    jobs = queue.Queue()
    threading.Thread(target=consume, daemon=True).start()
    jobs.put(PASSWORD)
    jobs.join()


def slow_log_handler():
    class Shipper(logging.Handler):
        def emit(self, record):
            is_shipping.set()
            connection.recv(1)

    (connection, _silent_peer), is_shipping = socket.socketpair(), threading.Event()
    logging.root.addHandler(Shipper())
    threading.Thread(target=logging.error, args=(PASSWORD,), name="shipper").start()
    is_shipping.wait()
    logging.error("from the main thread")


def join_before_get():
    context = multiprocessing.get_context("fork")
    results = context.Queue()
    child = context.Process(target=results.put, args=(bytes(1 << 20),))
    child.start()
    child.join()


async def asyncio_locks():
    async def pay(first, second):
        async with asyncio.timeout(1000), first:  # first of pay
            await asyncio.sleep(0.01)
            async with second:
                pass

    one, other = asyncio.Lock(), asyncio.Lock()
    await asyncio.gather(pay(one, other), pay(other, one))


async def full_semaphore():
    async def fetch():
        async with connections:
            await asyncio.Event().wait()

    connections = asyncio.Semaphore(3)
    await asyncio.gather(*(fetch() for _ in range(int(os.environ.get("TASKS", "50")))))


async def condition_with_lock():
    async def consume():
        async with lock:
            await condition.wait()

    async def keep():
        await lock.acquire()
        await asyncio.sleep(1000)

    lock = asyncio.Lock()
    condition = asyncio.Condition(lock)
    await asyncio.gather(consume(), keep(), keep())


def lock_lost_in_fork():
    def keep():
        with accounts:  # before the fork
            both_hold.wait()
            time.sleep(1000)

    threading.Thread(target=keep, daemon=True).start()
    both_hold.wait()
    if os.fork() == 0:
        accounts.acquire()
    os.wait()


def handed_over_lock():
    """The lock changes hands, and many other locks come and go while it is held."""

    def keep():
        accounts.acquire()  # the last to take it
        for lock in [threading.Lock() for _ in range(20_000)]:
            with lock:
                pass
        both_hold.wait()
        time.sleep(1000)

    accounts.acquire()
    threading.Thread(target=keep, name="keeper").start()
    threading.Thread(target=accounts.release).start()
    both_hold.wait()
    accounts.acquire()


def file_lock():
    with tempfile.NamedTemporaryFile() as file, open(file.name, "rb") as again:
        os.unlink(file.name)
        fcntl.flock(file, fcntl.LOCK_EX)
        if os.fork() == 0:
            fcntl.flock(again, fcntl.LOCK_EX)
        time.sleep(1000)


def busy():
    """Not stuck: threads and tasks contend for locks until standard input ends, and then check their results."""

    def add():
        while not is_done.is_set():
            with accounts, audit:
                counts[0] += 1
                os.write(writer, b"x")
                counts[1] += len(os.read(reader, 1))

    async def tick(lock):
        while not is_done.is_set():
            async with lock:
                counts[2] += 1
                await asyncio.sleep(0.001)
                counts[3] += 1

    async def main():
        lock = asyncio.Lock()
        await asyncio.gather(*(tick(lock) for _ in range(20)))

    def stop_at_end_of_input():
        sys.stdin.read()
        is_done.set()

    (reader, writer), counts, is_done = os.pipe(), [0, 0, 0, 0], threading.Event()
    threads = [threading.Thread(target=target) for target in (add, add, add, stop_at_end_of_input)]
    for thread in threads:
        thread.start()
    asyncio.run(main())
    for thread in threads:
        thread.join()
    assert counts[0] == counts[1] > 0
    assert counts[2] == counts[3] > 0


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job inherits SIG_IGN
    if asyncio.iscoroutine(result := globals()[sys.argv[1]]()):
        asyncio.run(result)
