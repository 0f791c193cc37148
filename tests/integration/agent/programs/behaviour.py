"""Programs whose output and exit status must be the same with and without the profiler: ``behaviour.py NAME``."""

import _thread
import asyncio
import builtins
import contextlib
import copy
import ctypes
import gc
import http.server
import multiprocessing
import operator
import os
import signal
import subprocess
import sys
import threading
import time
import traceback
import warnings
import weakref

FORK = multiprocessing.get_context("fork")


def compute(seconds):
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        sorted(range(300))


def endless_c_call(started=None):
    if started is not None:
        started.set()
    sum(range(10**13))


def terminate_in_c_call():
    child = FORK.Process(target=endless_c_call, args=[started := FORK.Event()])
    child.start()
    started.wait()
    child.terminate()
    child.join(20)
    print(child.exitcode)
    child.kill()


def leave_busy_pool():
    with FORK.Pool(1) as pool:
        pool.apply_async(endless_c_call).wait(0.2)
    print("left")


def terminate_itself():
    os.kill(os.getpid(), signal.SIGTERM)
    print("still here")


def terminate_after_own_handler():
    """As uvicorn does."""
    previous = signal.signal(signal.SIGTERM, lambda *_: print("handled", flush=True))
    signal.raise_signal(signal.SIGTERM)
    signal.signal(signal.SIGTERM, previous)
    signal.raise_signal(signal.SIGTERM)
    print("still here")


def inherit_ignored_signals():
    code = "import signal; signal.raise_signal(signal.SIGINT); signal.raise_signal(signal.SIGTERM); print('alive')"
    subprocess.run(["sh", "-c", 'trap "" INT TERM; exec "$0" -c "$1"', sys.executable, code], check=True)


def write_to_closed_pipe():
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    reading, writing = os.pipe()
    os.close(reading)
    os.write(writing, b"x")


def inspect_process():
    print([signal.getsignal(number) for number in sorted(signal.valid_signals())])
    print(signal.pthread_sigmask(signal.SIG_BLOCK, []), signal.getitimer(signal.ITIMER_PROF))
    print([thread.name for thread in threading.enumerate()], sys.getprofile(), sys.gettrace())
    print(threading.Lock, type(threading.Lock()), type(threading.RLock()), sorted(os.listdir("/proc/self/fd")))
    thread = threading.Thread(target=lambda: print([frame.name for frame in traceback.extract_stack()]))
    thread.start()
    thread.join()


def inspect_sigterm_in_c():
    """ncurses and SDL install their clean-up only if SIGTERM has its default action."""
    print("default:", ctypes.CDLL(None).signal(signal.SIGTERM, 0) == 0)


def wait_with_garbage_and_mocks():
    """Any allocation in another thread would run the finalizer there."""

    class Window:
        def __del__(self):
            threads.add(threading.get_ident())

    async def wait():
        idle = asyncio.create_task(asyncio.Event().wait())
        await asyncio.sleep(0)
        builtins.open = os.urandom = lambda *_arguments: threads.add(threading.get_ident())
        gc.callbacks.append(lambda *_arguments: threads.add(threading.get_ident()))
        window = Window()
        window.itself = window
        del window
        gc.set_threshold(1)
        time.sleep(1.5)  # longer than any period of the profiler
        gc.collect()
        idle.cancel()

    threads = set()
    asyncio.run(wait())
    print("only this thread:", threads == {threading.get_ident()})


def refer_to_loop_methods():
    """Libraries of signals and slots hold their receivers weakly."""
    loop, function = asyncio.new_event_loop(), asyncio.BaseEventLoop.call_soon
    print("weak:", weakref.WeakMethod(loop.call_soon_threadsafe)() == loop.call_soon_threadsafe)
    print(copy.deepcopy(function) is function)
    print(function.__get__(loop) == loop.call_soon)
    loop.close()
    reference = weakref.ref(function, lambda _reference: print("freed"))
    del function, asyncio.BaseEventLoop.call_soon
    print(reference() is None)


def use_own_signals():
    received = []
    for number in (signal.SIGPROF, signal.SIGURG):
        signal.signal(number, lambda number, _frame: received.append(number))
    signal.setitimer(signal.ITIMER_PROF, 0.02)
    compute(0.3)
    print(received)


def interrupt_while_raising():
    arrived = 0
    for _ in range(100):
        try:
            with contextlib.suppress(KeyError):
                # No bytecode runs between the two calls, so the signal is still pending when KeyError is raised.
                list(map(operator.call, [_thread.interrupt_main, {}.popitem]))
        except KeyboardInterrupt:
            arrived += 1
    print(arrived, "arrived")


def wait_for_blocked_signal():
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1, signal.SIGTERM])
    for number in (signal.SIGUSR1, signal.SIGTERM):
        os.kill(os.getpid(), number)
        compute(0.02)
        print(signal.sigwait([number]))


def sleep_in_c():
    """A C library that does not retry after EINTR."""
    results = set()
    for _ in range(200):
        compute(0.001)
        results.add(ctypes.CDLL(None).usleep(200))
    print(results)


def replace_process():
    compute(0.05)
    os.execvp("sh", ["sh", "-c", 'i=0; while [ $i -lt 30000 ]; do i=$((i + 1)); done; echo "$i"; exit 4'])


def fork_alone():
    warnings.simplefilter("always")
    filters = warnings.filters[:]
    if (child := os.fork()) == 0:
        os._exit(3)
    print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), warnings.filters == filters)


def fork_beside_thread():
    threading.Thread(target=threading.Event().wait, daemon=True).start()
    with warnings.catch_warnings(record=True, action="always") as caught:
        if (child := os.fork()) == 0:
            os._exit(0)
    os.waitpid(child, 0)
    print([(warning.category, warning.lineno) for warning in caught])


def fail():
    threading.Lock().release()


def trace_with_ddtrace():
    paths = []

    class Agent(http.server.BaseHTTPRequestHandler):
        def do_PUT(self):
            self.rfile.read(int(self.headers["Content-Length"] or 0))
            paths.append(self.path)
            self.send_response(200)
            self.send_header("Content-Length", "2")
            self.end_headers()
            self.wfile.write(b"{}")

        do_POST = do_GET = do_PUT

        def log_message(self, *_arguments):
            pass

    agent = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Agent)
    threading.Thread(target=agent.serve_forever, daemon=True).start()
    for feature in ("INSTRUMENTATION_TELEMETRY", "REMOTE_CONFIGURATION", "CRASHTRACKING"):
        os.environ[f"DD_{feature}_ENABLED"] = "false"
    os.environ["DD_TRACE_AGENT_URL"] = f"http://127.0.0.1:{agent.server_port}"
    os.environ["DD_TRACE_AGENT_TIMEOUT_SECONDS"] = "60"
    from ddtrace.trace import tracer

    with tracer.trace("job"):
        compute(0.1)
    tracer.flush()
    print("traces arrived:", any("traces" in path for path in paths))


if __name__ == "__main__":
    globals()[sys.argv[1]]()
