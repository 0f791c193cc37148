"""A program that computes, retains memory and waits for a lock; it prints what it did as JSON.

``program.py <seconds>``
"""

import json
import sys
import threading
import time

from ddtrace.trace import tracer

KEPT: list[bytes] = []
LOCK = threading.Lock()


def count_to(limit: int) -> int:
    number = 0
    while number < limit:
        number += 1
    return number


def keep() -> None:
    KEPT.append(bytes(4_000_000))


def hold_lock() -> None:
    with LOCK:
        time.sleep(0.01)


def wait_in_turn(deadline: float) -> None:
    while time.monotonic() < deadline:
        hold_lock()


def main() -> None:
    deadline = time.monotonic() + float(sys.argv[1])
    waiting = [threading.Thread(target=wait_in_turn, args=(deadline,), name=f"waiting-{n}") for n in range(2)]
    for thread in waiting:
        thread.start()
    counted_ns = requests = 0
    while time.monotonic() < deadline:
        with tracer.trace("request", resource="GET /count", span_type="web"):
            began_ns = time.thread_time_ns()
            count_to(2_000_000)
            counted_ns += time.thread_time_ns() - began_ns
        requests += 1
        keep()
        time.sleep(0.01)
    for thread in waiting:
        thread.join()
    print(json.dumps({"counted_ns": counted_ns, "requests": requests, "kept_bytes": sum(map(len, KEPT))}))


if __name__ == "__main__":
    main()
