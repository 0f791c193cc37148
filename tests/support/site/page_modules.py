"""Runs the pages' JavaScript modules in Node.js, for logic that needs no browser."""

from __future__ import annotations

import atexit
import json
import os
import shutil
import subprocess
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from tests.support.cluster.launcher import OWNER_VARIABLE

ROOT = Path(__file__).resolve().parents[3]
NODE = shutil.which("node")


def in_node(module: str, expression: str, data: object = None) -> Any:
    """Evaluate an expression in Node.js, or skip the test if Node.js is missing.

    ``module`` is a path below ``static/phlare``, such as ``lib/format``. In the expression, ``m`` is that module, its
    exports are in scope, ``data`` is the given value, and ``load`` imports another module.
    """
    if NODE is None:
        pytest.skip("node is not installed")
    engine = _engine(NODE)
    assert engine.stdin is not None
    assert engine.stdout is not None
    engine.stdin.write(json.dumps({"module": module, "expression": expression, "data": data}) + "\n")
    engine.stdin.flush()
    response = json.loads(engine.stdout.readline())
    assert "error" not in response, response["error"]
    return response.get("value")


@cache
def _engine(node: str) -> subprocess.Popen[str]:
    """Start one process for all tests, because starting Node.js takes longer than any of the tests."""
    program = Path(__file__).with_name("script_engine.mjs")
    variables = {name: value for name, value in os.environ.items() if name != OWNER_VARIABLE}
    engine = subprocess.Popen([node, program], env=variables, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    atexit.register(engine.communicate)
    return engine
