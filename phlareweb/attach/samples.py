"""Reads py-spy's samples from speedscope files. This is the only py-spy format that allows any character in names."""

from __future__ import annotations

import json
import re
from collections import Counter
from typing import Any, NamedTuple, TypeAlias


class Frame(NamedTuple):
    """One frame of a stack. Line 0 means unknown."""

    function: str
    file: str = ""
    line: int = 0


Stack: TypeAlias = tuple[Frame, ...]  #: outermost function first
Samples: TypeAlias = dict[tuple[int, int], Counter[Stack]]  #: by process and thread

_THREAD = re.compile(r"(?:Process ([0-9]+) )?Thread ([0-9]+) ")


def read_samples(document: bytes, pid: int) -> Samples:
    """Return the sample count of each stack in each thread.

    ``pid`` is the default for threads that py-spy lists without a process id.
    """
    read: dict[str, Any] = json.loads(document)
    frames = [Frame(frame["name"], frame["file"] or "", frame["line"] or 0) for frame in read["shared"]["frames"]]
    samples: Samples = {}
    for profile in read["profiles"]:
        if (thread := _THREAD.match(profile["name"])) is None:
            raise ValueError(f"unknown thread {profile['name']!r}")
        stacks = samples.setdefault((int(thread[1] or pid), int(thread[2])), Counter())
        for numbers, count in Counter(map(tuple, profile["samples"])).items():
            # Process and thread come first, as frames without a file.
            if stack := tuple(frames[number] for number in numbers if frames[number].file):
                stacks[stack] += count
    return {thread: stacks for thread, stacks in samples.items() if stacks}
