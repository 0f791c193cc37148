"""Measures the CPU time of three lines of ``checkout`` itself, and prints the seconds of each to stderr as JSON.

python line_costs.py SECONDS
"""

from __future__ import annotations

import hashlib
import json
import sys
from random import Random
from time import thread_time

SECRET = "not part of any function"


def tax(count: int) -> int:
    return sum(number * number for number in range(count))


def checkout(size: int) -> list[float]:
    start = thread_time()
    tax(600 * size)  # callee
    taxed = thread_time()
    hashlib.pbkdf2_hmac("sha256", b"cart", b"salt", 60 * size)  # native
    signed = thread_time()
    _ = 7 ** (300 * size) % 11  # operator
    return [taxed - start, signed - taxed, thread_time() - signed]


def main() -> None:
    sizes, seconds = Random(1), [0.0, 0.0, 0.0]
    while sum(seconds) < float(sys.argv[1]):
        seconds = [total + more for total, more in zip(seconds, checkout(sizes.randint(20, 200)), strict=True)]
    print(json.dumps(dict(zip(("callee", "native", "operator"), seconds, strict=True))), file=sys.stderr)


if __name__ == "__main__":
    main()
