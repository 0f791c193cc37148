"""A role that is started by hand gets the same libraries and allocator settings as under ``up``."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

#: Frees a large array, which raises the default mmap threshold, and prints whether the next one is still mmapped.
PROBE = """
import ctypes, numpy, os
class Usage(ctypes.Structure):
    _fields_ = [(name, ctypes.c_int) for name in "arena ordblks smblks hblks hblkhd a b c d e".split()]
libc = ctypes.CDLL(None)
libc.mallinfo.restype = Usage
numpy.empty(24 << 20, numpy.uint8)
before = libc.mallinfo().hblks
array = numpy.empty(20 << 20, numpy.uint8)
print(libc.mallinfo().hblks - before, os.environ["OPENBLAS_NUM_THREADS"], len(os.listdir("/proc/self/task")))
"""


@pytest.mark.parametrize("module", ["phlareweb.web_main", "phlareweb.celery_main", "phlareweb.celery"])
def test_an_entry_point_prepares_its_process_in_any_folder(module: str, tmp_path: Path) -> None:
    inherited = {name: text for name, text in os.environ.items() if not name.startswith(("MALLOC_", "OPENBLAS_"))}
    environment = {**inherited, "PYTHONPATH": "", "PHLARE_DATA_DIR": str(tmp_path), "PHLARE_ROLE": "beat"}
    command = [sys.executable, "-c", f"import {module}{PROBE}"]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert done.stdout.split() == ["1", "1", "1"], done.stderr
