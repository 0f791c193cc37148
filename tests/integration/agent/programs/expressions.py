"""Five lines with two costly expressions each. Prints the share of each line's first expression, as it measured it."""

import hashlib
import json
import re
import sys
import time
import zlib

SECONDS = float(sys.argv[1])
DATA, NUMBERS = bytes(range(256)) * 8000, list(range(100_000))
TEXT, PATTERN = "ab " * 20_000, re.compile(r"\w+")
marks = []


def mark(value):
    """Note the time at which an expression has been evaluated."""
    marks.append(clock())
    return value


def fibonacci(number):
    return number if number < 2 else fibonacci(number - 1) + fibonacci(number - 2)


def nested_c_calls():
    return mark(zlib.crc32(mark(DATA[::-1]) * 3))  # split: DATA[::-1]


def sibling_calls():
    return mark(hashlib.sha256(DATA).digest()), mark(PATTERN.findall(TEXT))  # split: hashlib.sha256(DATA)


def python_calls():
    return mark(fibonacci(22)) + mark(fibonacci(20))  # split: fibonacci(22)


def comprehensions():
    return mark([x & 7 for x in NUMBERS]), mark(sum(x * x for x in NUMBERS))  # split: [x & 7 for x in NUMBERS]


def waits():
    return mark(time.sleep(0.31)), mark(time.sleep(0.93))  # split: time.sleep(0.31)


shares = {}
for function in (nested_c_calls, sibling_calls, python_calls, comprehensions, waits):
    clock = time.monotonic if function is waits else time.thread_time
    first = total = 0.0
    while total < SECONDS * (3 if function is waits else 1):
        marks[:] = [clock()]
        function()
        first, total = first + marks[1] - marks[0], total + clock() - marks[0]
    shares[function.__name__] = first / total
print(json.dumps(shares))
