"""Generates programs with one leak among garbage, smaller containers and threads, and reads their memory by line."""

from __future__ import annotations

import json
import random
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from tests.integration.agent.receiver import ProfileReceiver, ReceivedSample, run
from tests.support.waiting import wait_for

MIB = 1 << 20
_WORKER = "worker"
#: A line of garbage runs in every iteration of a loop with this many, and proportionally less often in a longer one.
_MAX_GARBAGE_STEPS = 50_000


class Growth(NamedTuple):
    """A way to retain memory. Its statement allocates all that it retains."""

    container: str
    statement: str  #: with ``held`` for the container, and ``step`` for the number of the iteration
    step_bytes: int  #: roughly


GROWTHS = {
    "dicts": Growth("[]", 'held.append({"event": "order", "at": step + 1000})', 225),
    "wide dicts": Growth("[]", "held.append(dict(a=step + 1000, b=0, c=0, d=0, e=0, f=0, g=0))", 310),
    "tuples": Growth("[]", 'held.append((step + 1000, "order", None))', 105),
    "lists": Growth("[]", "held.append([step + 1000, None])", 110),
    "floats": Growth("[]", "held.extend((step / 3, step / 7, step / 9))", 100),
    "integers": Growth("[]", "held.extend((step + 1000, step + 2000, step + 3000))", 120),
    "strings": Growth("set()", 'held.add(f"session-{step:080}")', 190),
    "instances": Growth("[]", "held.append(Entry(step + 1000, step / 3))", 110),
    "callbacks": Growth("[]", "held.append(Entry(None, None).close)", 120),
    "a cache": Growth("{}", "held[step + 1000, 0] = [step / 3]", 220),
    "parsed documents": Growth("[]", "held.append(json.loads(ORDER))", 1100),
    "buffers": Growth("[]", "held.append(bytes(step % 4000) + b'.')", 2040),
    "lists in turns": Growth("[[] for _ in range(10_000)]", "held[step % 10_000].extend(NONES)", 145),
    "buffers in turns": Growth("[bytearray() for _ in range(50)]", "held[step % 50].extend(CHUNK)", 215),
}
#: Each result is freed at once or in a later iteration, and at the latest when its thread's function returns.
GARBAGE = (
    "json.loads(ORDER)",
    "order = json.loads(ORDER)",
    "row = json.loads(ROW)",
    'options = {"retries": step, "tags": [step, step]}',
    "pairs = [(index, step) for index in range(4)]",
    'triple = (step, "a", "b"); triple = None',
    "mean = (step * 0.5 + step * 1.5) / 2.0",
    'words = f"{step} items in the cart".split()',
    "close = Entry(step, None).close",
    'text += "part"',
    "body = CHUNK * 100",
)
_PRELUDE = """\
import json

ORDER = json.dumps({"items": [{"sku": number, "count": 2} for number in range(3)]})
ROW = json.dumps({column: 1.5 for column in "abcdefgh"})
NONES, CHUNK = (None,) * 16, bytes(200)
HOLDERS, WORKERS = {}, []

class Entry:
    __slots__ = ("key", "value")

    def __init__(self, key, value):
        self.key, self.value = key, value

    def close(self):
        pass
"""


class LeakProgram(NamedTuple):
    source: str
    leak: str  #: a key of ``GROWTHS``
    leaking_line: int


class Measurement(NamedTuple):
    cpu_seconds: float
    resident_bytes: int
    lines: Counter[int]  #: the bytes in use by line of the program; 0 for other code


def generate(seed: int) -> LeakProgram:
    """Return a program that leaks 20 to 30 MiB. Consecutive seeds leak in different ways."""
    chance, leak = random.Random(seed), list(GROWTHS)[seed % len(GROWTHS)]
    steps = chance.randint(20 * MIB, 30 * MIB) // GROWTHS[leak].step_bytes
    workers: list[list[tuple[Growth | None, str]]] = [[] for _ in range(chance.randint(1, 3))]

    def add(worker: list[tuple[Growth | None, str]], growth: Growth | None, statement: str, period: int) -> None:
        condition = f"if step % {period} == 0: " if period > 1 else ""
        worker.insert(chance.randint(0, len(worker)), (growth, condition + statement))

    add(leaking := chance.choice(workers), GROWTHS[leak], GROWTHS[leak].statement, 1)
    for growth in chance.sample([growth for name, growth in GROWTHS.items() if name != leak], chance.randint(0, 2)):
        period = steps * growth.step_bytes // chance.randint(2 * MIB, 6 * MIB)
        add(chance.choice(workers), growth, growth.statement, period)
    for worker in workers:
        for statement in chance.sample(GARBAGE, chance.randint(1, 3) if worker is leaking else 1):
            add(worker, None, statement, steps // chance.randint(10_000, _MAX_GARBAGE_STEPS))

    lines, holders, leaking_line = _PRELUDE.splitlines(), [], 0
    for worker in workers:
        lines += ["", "@WORKERS.append", f"def {_WORKER}():", '    text = ""', f"    for step in range({steps}):"]
        for growth, statement in worker:
            line = len(lines) + 1
            lines.append("        " + statement.replace("held", f"held_{line}"))
            holders += [f"held_{line} = HOLDERS[{line}] = {growth.container}"] if growth else []
            leaking_line = line if growth is GROWTHS[leak] else leaking_line
    return LeakProgram("\n".join([*lines, "", *holders, ""]), leak, leaking_line)


def measure(command: Sequence[str], path: Path, tool: str = "", **variables: str) -> Measurement:
    """Run a generated program with a Python command, and with a tool of ``generated_leak.py``."""
    done = run([*command, "generated_leak.py", str(path), tool], **variables)
    assert done.returncode == 0, done.stderr
    assert "uncertain" not in done.stderr
    result = json.loads(done.stdout)
    lines = Counter({int(line): size for line, size in result["lines"].items()})
    return Measurement(result["seconds"], result["resident"], lines)


def last_snapshot(receiver: ProfileReceiver) -> list[ReceivedSample]:
    """Return the memory in use of a program that has ended."""
    wait_for(lambda: receiver.select("runs"), "the last upload arrives")
    samples = receiver.select("inuse_space")
    last_ns = max(sample.time_ns for sample in samples)
    return [sample for sample in samples if sample.time_ns == last_ns]


def sampled_lines(receiver: ProfileReceiver) -> Counter[int]:
    """Return the bytes in use by line, for the only generated program that the receiver has seen."""
    lines: Counter[int] = Counter()
    for sample in last_snapshot(receiver):
        if not sample.functions[0].startswith("[resident"):
            lines[sample.lines[sample.functions.index(_WORKER)] if _WORKER in sample.functions else 0] += sample.value
    return lines
