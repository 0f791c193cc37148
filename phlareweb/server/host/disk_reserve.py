"""A file in the data directory that only takes up space, so that there is some to free when the disk is full.

SQLite needs space even to open its database. Without the reserve, neither ``up`` nor the command that shortens the
retention period could run on a full disk.
"""

import os
import shutil
import sys
from contextlib import suppress
from pathlib import Path

FILE_NAME = "run/reserve"
RESERVE_BYTES = 16 << 20
#: With less free space, the disk counts as full.
_FULL_BYTES = RESERVE_BYTES // 4
#: The reserve is not taken from a disk that has less, on which it would soon have to be released again.
_SPARE_BYTES = RESERVE_BYTES * 4


def create(data_dir: Path) -> None:
    """Create the reserve if it is missing and the disk can spare it. A failure is ignored."""
    path = data_dir / FILE_NAME
    with suppress(OSError):
        if hasattr(os, "posix_fallocate") and not path.exists() and shutil.disk_usage(data_dir).free >= _SPARE_BYTES:
            with path.open("wb") as file:
                os.posix_fallocate(file.fileno(), 0, RESERVE_BYTES)


def release_if_full(data_dir: Path) -> None:
    """Delete the reserve if the disk is full, and say so on stderr."""
    with suppress(OSError):
        if shutil.disk_usage(data_dir).free < _FULL_BYTES:
            (data_dir / FILE_NAME).unlink()
            print(
                f"The disk of {data_dir} is full, so its reserve of {RESERVE_BYTES >> 20} MiB was released. "
                "Free up more space now.",
                file=sys.stderr,
            )
