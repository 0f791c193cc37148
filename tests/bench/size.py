"""The size of a benchmark run. With ``BENCH_TRIAL=1``, a run only proves that the benchmark works; its figures mean
nothing.
"""

from __future__ import annotations

import os
from typing import TypeVar

T = TypeVar("T")

_IS_TRIAL = os.environ.get("BENCH_TRIAL") == "1"


def sized(full: T, trial: T) -> T:
    """Return the value for this run."""
    return trial if _IS_TRIAL else full
