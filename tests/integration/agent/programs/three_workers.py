"""Three threads or tasks, each with its own function and label. Prints the CPU seconds that each function measured.

The waits are inside the labelled blocks, so a sampler that blames a wait for the work before it loses that time.
"""

import asyncio
import json
import sys
import threading
import time

from phlareweb import agent

used = {}


def burn(seconds):
    start = time.thread_time()
    while time.thread_time() < start + seconds:
        sum(range(2000))
    return time.thread_time() - start


def parse():
    return burn(0.01)


def render():
    return burn(0.015)


def encode():
    return burn(0.025)


def wait():
    time.sleep(0.03)


def serve(work):
    for _ in range(25):
        with agent.labelled(step=work.__name__):
            used[work.__name__] = used.get(work.__name__, 0) + work()
            wait()


async def serve_async(work):
    for _ in range(25):
        with agent.labelled(step=work.__name__):
            used[work.__name__] = used.get(work.__name__, 0) + work()
            await asyncio.sleep(0.03)


async def main():
    await asyncio.gather(*map(serve_async, (parse, render, encode)))


if sys.argv[1] == "asyncio":
    asyncio.run(main())
else:
    threads = [threading.Thread(target=serve, args=[work]) for work in (parse, render, encode)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
print(json.dumps(used))
