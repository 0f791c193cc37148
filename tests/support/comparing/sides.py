"""Builds the sides of a comparison from literal stacks."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence

import numpy as np

from ingest.profiles.comparison_side import Side
from ingest.profiles.function_sums import FunctionSums
from tests.support.profiles.stack_model import build_profile, plain

Stacks = Mapping[str, int]


def side(steps: Sequence[Stacks]) -> Side:
    """Return a single-instance side from the stack values of each step. A stack is function names joined by ``;``."""
    merged = Counter[str]()
    for step in steps:
        merged.update(step)
    names = sorted({name for stack in merged for name in stack.split(";")})
    number_of = {name: at for at, name in enumerate(names)}
    cells: dict[tuple[int, int], int] = {}
    for number, step in enumerate(steps):
        for stack, value in step.items():
            on_it = {number_of[name] for name in stack.split(";")}
            for key in ((cell, at) for cell in (number, -1) for at in (*on_it, len(names))):
                cells[key] = cells.get(key, 0) + value
    cell, function = np.array(sorted(cells), np.int64).reshape(-1, 2).T
    total = np.array([cells[key] for key in sorted(cells)], np.int64)
    profile = build_profile([(plain(*stack.split(";")), value) for stack, value in merged.items()])
    return Side(profile, [FunctionSums(names, cell, function, total)], len(steps))


def steady(stacks: Stacks, steps: int = 12) -> Side:
    """Return a side whose values are nearly the same in each step."""
    return side([
        {stack: value + (7 * at + 3 * place) % 5 for place, (stack, value) in enumerate(stacks.items())}
        for at in range(steps)
    ])  # fmt: skip
