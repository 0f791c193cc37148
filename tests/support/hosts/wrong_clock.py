"""Runs programs with a skewed clock."""

from __future__ import annotations

import subprocess
from pathlib import Path

_SOURCE = Path(__file__).with_suffix(".c")


def wrong_clock(folder: Path, seconds_ahead: int) -> dict[str, str]:
    """Return the variables that shift a program's clock, using a library that is compiled into ``folder``.

    Debian 12's libfaketime is not used, because it makes ``time.sleep`` fail and programs miss signals.
    """
    library = folder / "wrong_clock.so"
    if not library.exists():
        subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-o", library, _SOURCE, "-ldl"], check=True)
    return {"LD_PRELOAD": str(library), "WRONG_CLOCK_SECONDS": str(seconds_ahead)}
