"""Closes folders to other users. Their files contain profiles, password hashes and secrets."""

import stat
from contextlib import suppress
from pathlib import Path

_OF_GROUP_AND_OTHERS = stat.S_IRWXG | stat.S_IRWXO


def close_folder(folder: Path) -> None:
    """Deny other users access to an existing folder, and so also to files in it that have a laxer mode.

    A folder that is meant to be shared, such as ``/tmp``, stays open. So does a volume that belongs to another user.
    In both, only the umask protects the files.
    """
    with suppress(OSError):
        mode = stat.S_IMODE(folder.stat().st_mode)
        if mode & _OF_GROUP_AND_OTHERS and not mode & stat.S_ISVTX:
            folder.chmod(mode & ~_OF_GROUP_AND_OTHERS)
