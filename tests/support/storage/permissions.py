"""Makes folders unreadable, also for tests that run as root."""

from __future__ import annotations

import ctypes
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

_CAPABILITY_VERSION_3 = 0x20080522
_CAP_DAC_OVERRIDE, _CAP_DAC_READ_SEARCH = 1, 2


@contextmanager
def unreadable(folder: Path) -> Iterator[None]:
    """Deny the calling thread all access to a folder, for the duration of the block."""
    mode = folder.stat().st_mode
    folder.chmod(0)
    try:
        with _obeying_permissions():
            yield
    finally:
        folder.chmod(mode)


@contextmanager
def _obeying_permissions() -> Iterator[None]:
    """Suspend the capabilities with which root ignores the permissions of files."""
    if os.geteuid():
        yield
        return
    libc = ctypes.CDLL(None)
    header, sets = (ctypes.c_uint32 * 2)(_CAPABILITY_VERSION_3, 0), (ctypes.c_uint32 * 6)()
    assert libc.capget(header, sets) == 0
    effective = sets[0]
    sets[0] &= ~(1 << _CAP_DAC_OVERRIDE | 1 << _CAP_DAC_READ_SEARCH)
    assert libc.capset(header, sets) == 0
    try:
        yield
    finally:
        sets[0] = effective
        assert libc.capset(header, sets) == 0
