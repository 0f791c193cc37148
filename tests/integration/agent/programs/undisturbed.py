"""Programs that fail if a profiler disturbs them: ``undisturbed.py NAME``."""

import asyncio
import builtins
import gc
import os
import signal
import socket
import subprocess
import sys
import threading
import time


def compute(seconds):
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        sum(range(300))


def finalizers_and_mocks():
    """Waits while a collection is due and common functions are mocked. No other thread may run any of this code."""
    callers = set()

    def spy(original):
        return lambda *arguments, **keywords: callers.add(threading.get_ident()) or original(*arguments, **keywords)

    class Window:
        __del__ = spy(id)

    wait = time.sleep
    for module, names in ((builtins, "open"), (os, "urandom getpid open"), (time, "sleep time monotonic monotonic_ns")):
        for name in names.split():
            setattr(module, name, spy(getattr(module, name)))
    gc.set_threshold(5)
    for _ in range(15):
        window = Window()
        window.itself = window
        del window
        wait(0.1)
    gc.collect()
    assert callers == {threading.get_ident()}


def collector_setting():
    sys.setswitchinterval(1e-5)
    for is_enabled in (False, True) * 5:
        (gc.enable if is_enabled else gc.disable)()
        collections, end = sum(one["collections"] for one in gc.get_stats()), time.thread_time() + 0.03
        garbage = []
        while time.thread_time() < end:
            garbage.append([])
            assert gc.isenabled() == is_enabled
        assert is_enabled or sum(one["collections"] for one in gc.get_stats()) == collections


def local_variables():
    """Threads return from functions all the time. Each local variable must be finalized at the return."""
    sys.setswitchinterval(1e-5)
    late = []

    class Resource(list):
        def __del__(self):
            self[0].append(True)

    def use(closed):
        _resource = Resource([closed])
        compute(0.00002)

    def work():
        for _ in range(4000):
            use(closed := [])
            late.extend([] if closed else [True])

    threads = [threading.Thread(target=work) for _ in range(3)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert not late


def sigterm_after_long_callback():
    async def main():
        loop, stop = asyncio.get_running_loop(), asyncio.Event()
        loop.add_signal_handler(signal.SIGTERM, stop.set)
        loop._csock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)  # full after a dozen signals instead of 278
        compute(0.5)
        os.kill(os.getpid(), signal.SIGTERM)
        await asyncio.wait_for(stop.wait(), 20)

    asyncio.run(main())


def own_wakeup_descriptor():
    reader, writer = os.pipe2(os.O_NONBLOCK)
    signal.set_wakeup_fd(writer)
    compute(0.2)
    os.write(writer, b"end")
    assert os.read(reader, 100) == b"end"


def output_of_children():
    for _ in range(2):
        assert subprocess.check_output([sys.executable, "-c", "print(1)"], stderr=subprocess.STDOUT) == b"1\n"


def subinterpreters():
    from concurrent.futures import InterpreterPoolExecutor

    with InterpreterPoolExecutor(1) as pool:
        pool.submit(exec, "sum(one * one for one in range(500_000))", {}).result()
    compute(0.3)


def wait_after_subinterpreter():
    from concurrent import interpreters

    def wait():
        time.sleep(0.3)

    other = interpreters.create()
    for _ in range(4):
        other.exec("sum(one * one for one in range(500_000))")
        wait()
    other.close()


if __name__ == "__main__":
    globals()[sys.argv[1]]()
