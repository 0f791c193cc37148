"""Finds the Python installations under which the profiler is tested."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import pytest

from tests.support.cluster.cluster import ROOT

#: ``make pythons`` installs conda-forge's builds here.
CONDA = ROOT / ".venv" / "pythons"
#: This interpreter, pyenv's interpreters from 3.12 on, and the colon-separated paths in PHLARE_TEST_PYTHONS.
PYTHONS = [
    sys.executable,
    *sorted(map(str, Path.home().glob(".pyenv/versions/3.1[2-5].*[0-9]/bin/python"))),
    *filter(None, os.environ.get("PHLARE_TEST_PYTHONS", "").split(":")),
]


def interpreter(name: str) -> str:
    if name in ("default", "no-compiler"):
        return sys._base_executable  # without the editable installation, which would find the checkout's extension
    if not (path := CONDA / name / "bin" / "python").exists():
        pytest.skip(f"Python {name} is missing: run make pythons")
    return str(path)
