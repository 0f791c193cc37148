"""Stacks that are read from outside equal what the interpreter reports itself."""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from types import CodeType

from ingest.cli.attach.line_table import line_of
from ingest.cli.attach.ptrace import paused
from ingest.cli.attach.stack_reader import open_stack_reader
from tests.support.cluster.cluster import wait_for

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


def code_objects(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from code_objects(constant)


def test_lines_equal_those_of_the_interpreter() -> None:
    module = compile(Path(argparse.__file__).read_text("utf-8"), "argparse.py", "exec")
    for code in code_objects(module):
        for start, _, line in code.co_lines():
            assert line_of(code.co_linetable, code.co_firstlineno, start // 2) == (line or 0)


def test_the_stack_equals_the_programs_own_traceback() -> None:
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-c", PROGRAM], **pipes) as process:
        expected = [tuple(frame) for frame in json.loads(process.stdout.readline())]
        wait_for(lambda: "State:\tS" in Path(f"/proc/{process.pid}/status").read_text(), 30, "the program waits")
        reader = open_stack_reader(process.pid, {})
        with paused(process.pid):
            frames = reader.raw_frames(reader.thread_states()[process.pid])
        stack = reader.resolve(frames)
        reader.close()

    assert (list(stack), process.returncode) == (expected, 0)


def test_a_program_without_python_has_no_reader() -> None:
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        assert open_stack_reader(process.pid, {}) is None
