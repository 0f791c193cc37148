"""Stacks that are read from outside equal what the interpreter reports itself."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

from phlareweb.attach.ptrace import paused
from phlareweb.attach.stack_reader import open_stack_reader
from tests.support.waiting import wait_for

PROGRAM = """
import json, os, sys, traceback
def größe():
    stack = [[one.name, one.filename, one.lineno] for one in traceback.extract_stack()]; print(json.dumps(stack), flush=True); os.read(0, 1)
def 生成():
    yield größe()
class Box:
    def __init__(self, is_last):
        if is_last:
            sorted([1], key=lambda _: next(生成()))
for number in range(100):
    Box(number == 99)
"""  # noqa: E501  the stack is printed on the line that waits


def test_the_stack_equals_the_programs_own_traceback() -> None:
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-c", PROGRAM], **pipes) as process:
        expected = [tuple(frame) for frame in json.loads(process.stdout.readline())]
        wait_for(lambda: "State:\tS" in Path(f"/proc/{process.pid}/status").read_text(), "the program waits")
        reader = open_stack_reader(process.pid, {})
        with paused(process.pid):
            frames = reader.raw_frames(reader.thread_states()[process.pid])
        stack = reader.resolve(frames)
        reader.close()

    assert (list(stack), process.returncode) == (expected, 0)


def test_a_program_without_python_has_no_reader() -> None:
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        assert open_stack_reader(process.pid, {}) is None
