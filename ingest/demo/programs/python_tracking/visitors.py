"""Sends requests to the tracking service, at a rate that rises and falls.

python visitors.py 8000 100      the port and the seconds
"""

from __future__ import annotations

import math
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from urllib.request import urlopen

#: The length of one load cycle, and the requests per second at its low and its peak.
CYCLE_SECONDS, QUIET, BUSY = 80.0, 5.0, 13.0
WEIGHTS = {"/orders": 20, "/depots": 12, "/parcels/7": 17}
#: One request in 40 is for a label.
LABEL_EVERY = 40


def visit(url: str) -> None:
    with urlopen(url) as response:
        response.read()


def main(port: int, seconds: float) -> None:
    rng, started, due = random.Random(17), time.monotonic(), 0.0
    with ThreadPoolExecutor(8) as pool:
        for number in count(1):
            if due >= seconds:
                return
            [path] = rng.choices(list(WEIGHTS), list(WEIGHTS.values())) if number % LABEL_EVERY else ["/label"]
            pool.submit(visit, f"http://127.0.0.1:{port}{path}")
            due += 1 / (QUIET + (BUSY - QUIET) * (0.5 - 0.5 * math.cos(2 * math.pi * due / CYCLE_SECONDS)))
            time.sleep(max(0.0, started + due - time.monotonic()))


if __name__ == "__main__":
    main(int(sys.argv[1]), float(sys.argv[2]))
