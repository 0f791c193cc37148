"""Records which of the project's functions a thread calls: a measure of work that does not depend on the machine."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import FrameType

_ROOT = Path(__file__).resolve().parents[3]
_OURS = tuple(f"{_ROOT / name}/" for name in ("ingest", "ring", "phlareweb"))


@contextmanager
def traced_calls() -> Iterator[list[str]]:
    """Yield a list that receives the file and name of each function that this thread calls."""
    calls: list[str] = []

    def record(frame: FrameType, event: str, _: object) -> None:
        file = frame.f_code.co_filename
        if event == "call" and file.startswith(_OURS):
            calls.append(f"{file.removeprefix(f'{_ROOT}/')}: {frame.f_code.co_qualname}")

    sys.setprofile(record)
    try:
        yield calls
    finally:
        sys.setprofile(None)
