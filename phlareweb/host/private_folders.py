"""Keeps the profiler's folders private, including existing ones and those with changed permissions."""

from __future__ import annotations

import errno
import os
import stat
from pathlib import Path

from phlareweb.host.user_folders import create_private_folder


def secure_folder(folder: Path) -> None:
    """Create a folder for this user alone, or restore that mode: Kubernetes widens it at each mount of a volume.

    Raises OSError, also in another user's home directory, which a program may have inherited through ``sudo``.
    """
    existing = next(path for path in (folder, *folder.parents) if path.exists())
    # Root owns the volumes of containers, and /tmp.
    if existing.stat().st_uid not in (os.geteuid(), *([] if existing == folder else [0])):
        raise PermissionError(errno.EACCES, f"{existing} belongs to another user")
    restrict_folder(folder)


def restrict_folder(folder: Path) -> None:
    """Like :func:`secure_folder`, but accepts another user's folder as it is, such as that of a CI job's cache."""
    create_private_folder(folder)
    if (status := folder.stat()).st_uid == os.geteuid() and stat.S_IMODE(status.st_mode) != 0o700:
        folder.chmod(0o700)


def secure_file(path: Path) -> None:
    """Restore the mode of a file in a secured folder. Raises OSError, also if another user has put it there."""
    status = path.lstat()
    if status.st_uid != os.geteuid() or not stat.S_ISREG(status.st_mode):
        raise PermissionError(errno.EACCES, "it is not a regular file of this user")
    if stat.S_IMODE(status.st_mode) != 0o600:
        path.chmod(0o600)


def open_privately(path: str, flags: int) -> int:
    """An ``opener`` for :func:`open` that creates the file for this user alone, and follows no link."""
    return os.open(path, flags | os.O_NOFOLLOW, 0o600)
