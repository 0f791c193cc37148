"""Sends requests to the tracking service, at a rate that rises and falls.

python visitors.py 8000 170      the port and the seconds
"""

from __future__ import annotations

import math
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from itertools import count

#: The length of one load cycle, and the requests per second at its low and its peak.
CYCLE_SECONDS, QUIET, BUSY = 120.0, 5.0, 15.0
#: The requests are sent in rounds of this mix, each in a random order.
MIX = {
    "GET /orders": 36,
    "GET /orders?expired=1": 1,
    "GET /depots": 12,
    "GET /parcels/7": 20,
    "GET /quote": 14,
    "POST /returns?number=7&reason=damaged": 9,
    "POST /returns?number=7&reason=unwanted": 3,
}
#: One request in 60 is for a label.
LABEL_EVERY = 60


def visit(port: int, request: str) -> None:
    with closing(HTTPConnection("127.0.0.1", port)) as connection:
        connection.request(*request.split())
        connection.getresponse().read()


def main(port: int, seconds: float) -> None:
    rng, started, due = random.Random(17), time.monotonic(), 0.0
    requests = (request for _ in count() for request in rng.sample(list(MIX), sum(MIX.values()), counts=MIX.values()))
    with ThreadPoolExecutor(8) as pool:
        for number in count(1):
            if due >= seconds:
                return
            pool.submit(visit, port, next(requests) if number % LABEL_EVERY else "GET /label")
            due += 1 / (QUIET + (BUSY - QUIET) * (0.5 - 0.5 * math.cos(2 * math.pi * due / CYCLE_SECONDS)))
            time.sleep(max(0.0, started + due - time.monotonic()))


if __name__ == "__main__":
    main(int(sys.argv[1]), float(sys.argv[2]))
