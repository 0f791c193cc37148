"""Calls that start threads which live longer than they do. Prints the duration of each call in seconds."""

import contextvars
import json
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from phlareweb import agent

SECONDS = 1
is_over = threading.Event()
pools = ThreadPoolExecutor(1), ThreadPoolExecutor(1)
variable = contextvars.ContextVar("variable", default=False)


def keep_sleeping():
    while not is_over.is_set():
        time.sleep(SECONDS / 2)


def outliving_job():
    pools[0].submit(keep_sleeping)


def idle_pool():
    is_inherited = pools[1].submit(variable.get).result()
    assert is_inherited == getattr(sys.flags, "thread_inherit_context", False)


def plain_thread():
    threading.Thread(target=keep_sleeping).start()


variable.set(True)
seconds = {}
try:
    for handler in (outliving_job, idle_pool, plain_thread):
        start = time.monotonic()
        with agent.call(handler.__name__):
            handler()
            time.sleep(SECONDS)
        seconds[handler.__name__] = time.monotonic() - start
finally:
    is_over.set()
print(json.dumps(seconds))
