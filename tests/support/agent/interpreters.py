"""Finds the Python installations under which the profiler is tested."""

from __future__ import annotations

import sys

import pytest

from tests.support.cluster.cluster import ROOT

#: ``make pythons`` installs conda-forge's builds here.
CONDA = ROOT / ".venv" / "pythons"
#: Those that the profiler supports. "default" is the one that runs the tests, which CI does on 3.11 and 3.15.
PYTHONS = ("default", "3.12", "3.13", "3.14")


def interpreter(name: str) -> str:
    if name in ("default", "no-compiler"):
        return sys._base_executable  # without the editable installation, which would find the checkout's extension
    if not (path := CONDA / name / "bin" / "python").exists():
        pytest.skip(f"Python {name} is missing: run make pythons")
    return str(path)
