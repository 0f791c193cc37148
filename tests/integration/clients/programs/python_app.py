"""A program profiled by pyroscope-io: two routes, with a function of its own each.

``python_app.py <server> <service> <seconds>``
"""

from __future__ import annotations

import sys
import threading
import time

import pyroscope

#: Pause between iterations. Half a core is enough to profile the program.
PAUSE_SECONDS = 0.2
#: CPU time per request. The agent does not read a stack and its tags atomically, so a sample at a request boundary can
#: get the other request's tag. Timed requests keep the share of such samples small on a fast machine too.
FAST_SECONDS = 0.08
SLOW_SECONDS = 0.16


def work_until(deadline: float) -> None:
    while time.monotonic() < deadline:
        handle_fast_route()
        handle_slow_route()
        time.sleep(PAUSE_SECONDS)


def handle_fast_route() -> None:
    end = time.thread_time() + FAST_SECONDS
    with pyroscope.tag_wrapper({"route": "/fast"}):
        while time.thread_time() < end:
            count_to(200_000)


def handle_slow_route() -> None:
    end = time.thread_time() + SLOW_SECONDS
    with pyroscope.tag_wrapper({"route": "/slow"}):
        while time.thread_time() < end:
            add_squares(600_000)


def count_to(limit: int) -> int:
    number = 0
    while number < limit:
        number += 1
    return number


def add_squares(limit: int) -> int:
    total = 0
    for number in range(limit):
        total += number * number
    return total


def main() -> None:
    server, service, seconds = sys.argv[1:]
    pyroscope.configure(
        application_name=service,
        server_address=server,
        sample_rate=100,
        tags={"region": "eu-west", "version": "1.2.3"},
        upload_interval=2,
    )
    worker = threading.Thread(target=work_until, args=(time.monotonic() + float(seconds),))
    worker.start()
    worker.join()
    pyroscope.shutdown()


if __name__ == "__main__":
    main()
