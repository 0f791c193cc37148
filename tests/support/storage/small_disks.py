"""Real, small file systems that a test can fill. Mounting one needs root."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest


@contextmanager
def small_disk(folder: Path, size_mib: int) -> Iterator[Path]:
    """Mount an empty file system on a new folder."""
    if os.geteuid() != 0:
        pytest.skip("mounting a small file system needs root")
    folder.mkdir(parents=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size_mib}m", "tmpfs", str(folder)], check=True)
    try:
        yield folder
    finally:
        subprocess.run(["umount", "--lazy", str(folder)], check=True)


def fill(disk: Path) -> Path:
    """Take all free space of a disk, as another program's log would. Return the file that has it."""
    with (disk / "other.log").open("ab", buffering=0) as file:
        for size_bytes in (1 << 20, 512):
            with suppress(OSError):
                while True:
                    file.write(bytes(size_bytes))
    return disk / "other.log"
