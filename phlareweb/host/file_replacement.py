"""Writes files so that the old content stays until the new one is complete."""

from __future__ import annotations

import errno
import os
import stat
from contextlib import suppress
from pathlib import Path

#: The folder is read-only, or the file is a mount point, as after ``docker run -v FILE:FILE``.
_CANNOT_RENAME = (errno.EACCES, errno.EPERM, errno.EROFS, errno.EBUSY)


def replace_file(path: Path, content: bytes, is_private: bool = False) -> None:
    """Write ``content`` to ``path``, or leave it as it was and raise OSError.

    A symbolic link stays one, and a device or pipe is written to. An existing file retains its mode, unless
    ``is_private``.
    """
    try:
        mode: int | None = path.stat().st_mode
    except FileNotFoundError:
        mode = None
    if mode is not None and not stat.S_ISREG(mode):
        path.write_bytes(content)
        return
    target = Path(os.path.realpath(path))
    try:
        _write_and_rename(target, content, 0o600 if is_private else mode)
    except OSError as error:
        if mode is None or error.errno not in _CANNOT_RENAME:
            raise
        _write_in_place(target, content, is_private)


def _write_and_rename(target: Path, content: bytes, mode: int | None) -> None:
    draft = target.with_name(f".phlare-{os.urandom(6).hex()}.draft")
    descriptor = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o666 if mode is None else 0o600)
    try:
        with open(descriptor, "wb") as file:
            if mode is not None:
                with suppress(OSError):  # some file systems have no modes
                    os.fchmod(descriptor, stat.S_IMODE(mode))
            file.write(content)
            file.flush()
            os.fsync(descriptor)
        draft.replace(target)
    finally:
        draft.unlink(missing_ok=True)


def _write_in_place(target: Path, content: bytes, is_private: bool) -> None:
    """Append first, so that a full disk is noticed while the old content can still be left intact."""
    with target.open("r+b", buffering=0) as file:
        old_size = file.seek(0, os.SEEK_END)
        try:
            missing = len(content) - old_size
            while missing > 0:
                missing -= file.write(bytes(missing))
            os.fsync(file.fileno())
        except OSError:
            file.truncate(old_size)
            raise
    if is_private:
        with suppress(OSError):  # another user owns it
            target.chmod(0o600)
    with target.open("r+b") as buffered:
        buffered.write(content)
        buffered.truncate()
