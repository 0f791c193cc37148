"""A thread alternates many steps below the switch interval with one above. Prints the CPU seconds of each kind."""

import json
import threading
import time

used = {"short_step": 0, "long_step": 0}


def burn(seconds):
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        sum(range(2000))


def short_step():
    burn(0.001)


def long_step():
    burn(0.025)


def work():
    for step in ([short_step] * 25 + [long_step]) * 30:
        start = time.thread_time()
        step()
        used[step.__name__] += time.thread_time() - start
        time.sleep(0.002)


thread = threading.Thread(target=work)
thread.start()
thread.join()
print(json.dumps(used))
