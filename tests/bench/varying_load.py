"""Records ``tests/recordings/varying_load.parquet``: successive profiles of a shop under a changing load.

``python -m tests.bench.varying_load FILE`` takes some minutes of CPU. A few processes each serve five kinds of request.
Each kind's rate follows the time of day and drifts over minutes, both across all processes and per process, and an
import runs now and then. Consecutive profiles are therefore correlated, as in a real service. A profile represents a
minute, and takes some hundredths of a second to record.
"""

from __future__ import annotations

import configparser
import csv
import difflib
import email
import html
import io
import json
import math
import random
import signal
import statistics
import string
import sys
import textwrap
import time
import urllib.parse
from collections import Counter
from collections.abc import Callable
from fractions import Fraction
from types import CodeType, FrameType

import pyarrow as pa
import pyarrow.parquet as pq

PODS = 6
MINUTES = 600
SAMPLE_SECONDS = 0.0005
#: CPU time of a profile at an average load.
PROFILE_SECONDS = 0.03
NAMES = ["kettle", "cattle", "candle", "handle", "saddle", "saucer", "sauce pan", "frying pan", "pancake", "napkin"]
PAGE = string.Template("<h1>$name</h1><p>$text</p><a href='$link'>$price</a>")


def render_product(rng: random.Random) -> None:
    """Show a page."""
    text = textwrap.fill(" ".join(rng.choices(NAMES, k=30)), 40)
    link = urllib.parse.urlencode({"item": rng.choice(NAMES), "page": rng.randrange(99)})
    PAGE.substitute(name=html.escape(rng.choice(NAMES)), text=html.escape(text), link=link, price=rng.randrange(99))


def search_catalogue(rng: random.Random) -> None:
    """Search for similarly spelled names."""
    difflib.get_close_matches(rng.choice(NAMES)[1:], NAMES, cutoff=0.3)


def price_basket(rng: random.Random) -> None:
    """Add up a basket and serialize it as JSON."""
    prices = [Fraction(rng.randrange(1, 9999), 100) for _ in range(8)]
    taxed = sum((price * Fraction(119, 100) for price in prices), Fraction())
    json.dumps({"items": [{"price": float(price)} for price in prices], "sum": float(taxed)}, indent=1)


def report_sales(rng: random.Random) -> None:
    """Compute sales statistics."""
    sold = [rng.randrange(1, 500) for _ in range(12)]
    statistics.stdev(sold)
    statistics.quantiles(sold)


def import_offers(rng: random.Random) -> None:
    """Parse a supplier's email with offers."""
    rows = "\n".join(f"{name},{rng.randrange(99)}" for name in NAMES)
    message = email.message_from_string(f"Subject: offers\nContent-Type: text/csv\n\n{rows}")
    offers = list(csv.DictReader(io.StringIO(str(message.get_payload())), ["name", "price"]))
    stock = configparser.ConfigParser()
    stock.read_string("\n".join(f"[{one['name']}]\nprice = {one['price']}" for one in offers))


REQUESTS: tuple[Callable[[random.Random], None], ...] = (
    render_product, search_catalogue, price_basket, report_sales, import_offers,
)  # fmt: skip


def drift(rng: random.Random, minutes: int, spread: float, memory_minutes: float) -> list[float]:
    """Return one factor per minute: a mean-reverting random walk around 1."""
    decay = math.exp(-1 / memory_minutes)
    at, found = rng.gauss(0, spread), []
    for _ in range(minutes):
        at = decay * at + math.sqrt(1 - decay * decay) * rng.gauss(0, spread)
        found.append(math.exp(at))
    return found


def load_of(pod: int, minutes: int) -> list[list[float]]:
    """Return how often each kind of request comes to a process, minute by minute; 1 is the average."""
    shared, own = random.Random(1), random.Random(100 + pod)
    kinds = []
    for number in range(len(REQUESTS)):
        together, alone = drift(shared, minutes, 0.25, 6), drift(own, minutes, 0.2, 3)
        day = [1 + 0.15 * math.sin(2 * math.pi * (minute / 1440 + number / 5)) for minute in range(minutes)]
        kinds.append([a * b * c for a, b, c in zip(together, alone, day, strict=True)])
    busy_until = -1
    for minute in range(minutes):
        if own.random() < 1 / 40:
            busy_until = minute + own.randrange(1, 5)
        kinds[-1][minute] *= 3 if minute <= busy_until else 0.3
    return [list(weights) for weights in zip(*kinds, strict=True)]


class Sampler:
    """Samples the main thread's stack on a timer signal."""

    def __init__(self) -> None:
        self.stacks: Counter[tuple[CodeType, ...]] = Counter()
        signal.signal(signal.SIGALRM, self._note)
        signal.setitimer(signal.ITIMER_REAL, SAMPLE_SECONDS, SAMPLE_SECONDS)

    def _note(self, _number: int, frame: FrameType | None) -> None:
        if frame is not None and frame.f_code is Sampler._note.__code__:
            return
        stack = []
        while frame is not None and frame.f_code is not serve.__code__:
            stack.append(frame.f_code)
            frame = frame.f_back
        if frame is not None and stack:
            self.stacks[tuple(stack)] += 1


def serve(weights: list[float], rng: random.Random) -> None:
    """Serve one minute of requests."""
    until = time.thread_time() + PROFILE_SECONDS * sum(weights) / len(weights)
    while time.thread_time() < until:
        rng.choices(REQUESTS, weights)[0](rng)


def main() -> None:
    """Record and write the file: a row for each stack of each profile."""
    numbers: dict[str, int] = {}
    rows: list[tuple[int, int, int, int]] = []
    for request in REQUESTS:
        request(random.Random(0))
    sampler = Sampler()
    for pod in range(PODS):
        rng = random.Random(pod)
        for minute, weights in enumerate(load_of(pod, MINUTES)):
            serve(weights, rng)
            found: Counter[str] = Counter()
            for stack, count in sampler.stacks.items():
                found[";".join(code.co_name for code in reversed(stack))] += count
            sampler.stacks.clear()
            rows += [(pod, minute, numbers.setdefault(stack, len(numbers)), n) for stack, n in sorted(found.items())]
        print(f"process {pod + 1} of {PODS}: {len(rows)} rows, {len(numbers)} stacks", file=sys.stderr, flush=True)
    signal.setitimer(signal.ITIMER_REAL, 0)
    pod_column, minute_column, stack_column, count_column = zip(*rows, strict=True)
    table = pa.table({
        "pod": pa.array(pod_column, pa.uint8()),
        "minute": pa.array(minute_column, pa.uint16()),
        "stack": pa.array(list(numbers)).take(pa.array(stack_column)).dictionary_encode(),
        "samples": pa.array(count_column, pa.uint16()),
    })  # fmt: skip
    pq.write_table(table, sys.argv[1], compression="zstd", compression_level=19)


if __name__ == "__main__":
    main()
