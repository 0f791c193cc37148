"""Programs that use a known amount of something: ``resources.py NAME``."""

import asyncio
import contextlib
import gc
import hashlib
import json
import mmap
import multiprocessing
import sys
import threading
import time

MIB = 1 << 20
kept = []


def compute(seconds):
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        sorted(range(300))


async def inner():
    await asyncio.sleep(0.03)
    compute(0.05)


async def outer():
    for _ in range(10):
        await inner()
    await asyncio.sleep(1.5)


async def idle():
    await asyncio.sleep(3600)


async def tasks():
    kept.extend(asyncio.create_task(idle(), name=f"idle-{number}") for number in range(3))
    await asyncio.create_task(outer(), name="busy")


def asyncio_tasks():
    asyncio.run(tasks())


def uvloop_tasks():
    import uvloop

    uvloop.run(tasks())


def collect_garbage():
    gc.disable()
    kept.extend([] for _ in range(100_000))
    start = time.thread_time()
    while time.thread_time() - start < 0.5:
        gc.collect()
    print(time.thread_time() - start)


def exiting_threads():
    """One thread computes without the GIL, while many others start and exit."""
    done = threading.Event()

    def digest():
        while not done.is_set():
            hashlib.sha256(bytes(4 * MIB)).digest()

    (worker := threading.Thread(target=digest)).start()
    for _ in range(3000):
        (thread := threading.Thread(target=int)).start()
        thread.join()
    done.set()
    worker.join()


def generated_code():
    """The code is freed before its samples are decoded.

    The functions differ in size: the sampler cannot tell equal-sized code apart if all its addresses are reused.
    They read the clock rarely, because an overloaded core tends to preempt a thread in that system call.
    """
    for size, name in enumerate(("größe", "计算", "𠮷"), 1):
        end = time.thread_time() + 0.1
        source = f"def {name}():\n    while clock() < end:\n        sum(range(200000)){' + end' * size}\n{name}()"
        exec(source, {"clock": time.thread_time, "end": end})
        gc.collect()


def all_types():
    from phlareweb import agent

    with agent.labelled(step="all"), threading.Lock():
        kept.append(b"x" * MIB)
        compute(0.2)
        for _ in range(20_000):
            with contextlib.suppress(KeyError):
                {}["key"]


def contend():
    lock, waited, held = threading.Lock(), [], []

    def update():
        start = time.perf_counter()
        with lock:
            waited.append((acquired := time.perf_counter()) - start)
            time.sleep(0.004)
            held.append(time.perf_counter() - acquired)

    def work():
        for _ in range(75):
            update()
            time.sleep(0.001)

    threads = [threading.Thread(target=work) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    print(json.dumps({"waited": sum(waited), "held": sum(held)}))


def leak_bytes():
    kept.append(b"x" * MIB)


def leak_arrays(numpy):
    kept.append(numpy.ones(MIB // 8))


def leak_lists():
    kept.append([None] * (MIB // 8))


def leak_small_objects():
    for size in [400 - sys.getsizeof(b"")] * (MIB // 408):
        kept.append(b"x" * size)


def churn():
    return len(b"x" * MIB)


def leak():
    import numpy

    kept.append(mapping := mmap.mmap(-1, 50 * MIB, mmap.MAP_PRIVATE))  # memory that no allocator of Python sees
    mapping[:: mmap.PAGESIZE] = b"x" * (len(mapping) // mmap.PAGESIZE)
    for _ in range(40):
        leak_bytes()
        leak_arrays(numpy)
        leak_lists()
        leak_small_objects()
        churn()


def load():
    return b"x" * (60 * MIB)


def peak():
    print(len(load()))


def hold(barrier):
    kept.append(b"x" * (30 * MIB))
    barrier.wait()
    time.sleep(1.5)  # until all three have been flushed once while they live
    barrier.wait()


def hold_in_forks():
    context = multiprocessing.get_context("fork")
    barrier = context.Barrier(3)
    children = [context.Process(target=hold, args=[barrier]) for _ in range(3)]
    for child in children:
        child.start()
    for child in children:
        child.join()


if __name__ == "__main__":
    globals()[sys.argv[1]]()
