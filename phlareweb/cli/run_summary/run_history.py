"""The latest runs of each command in each folder, which ``last`` refers to. They are in the user's cache.

A run has an empty file from its start until it is saved, so that ``last`` never skips it for an older one.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from phlareweb.host.file_replacement import replace_file
from phlareweb.host.private_folders import restrict_folder
from phlareweb.host.user_folders import user_cache_folder

LAST: Final = "last"
#: Of all folders and commands together.
MAX_RUNS: Final = 100
_FOLDER, _SUFFIX = "runs", ".phlare"


def history_key(folder: str, command: Sequence[str]) -> str:
    """Return what the runs of one command in one folder share. It is a digest, because arguments may be secret."""
    return f"{_digest([folder])}-{_digest(command)}"


def is_same_command(key: str, other: str) -> bool:
    """Return whether two values of :func:`history_key` are of the same command, in whichever folders."""
    return key.rpartition("-")[2] == other.rpartition("-")[2]


def latest_in(folder: str) -> Path | None:
    """Return the latest run of any command in a folder."""
    return max(_runs(f"{_digest([folder])}-"), key=_start, default=None)


def preceding(key: str, start_ns: int) -> Path | None:
    """Return the latest run with a :func:`history_key` that was started before the Unix time ``start_ns``."""
    limit = _start(_path(key, start_ns))
    return max((run for run in _runs(f"{key}-") if _start(run) < limit), key=_start, default=None)


def contains(path: Path) -> bool:
    """Return whether a file is in the history."""
    return path.parent == user_cache_folder() / _FOLDER


def store(key: str, start_ns: int, content: bytes) -> None:
    """Write a run, and delete the oldest ones. A concurrent reader gets no partial file. Raises OSError."""
    path = _path(key, start_ns)
    restrict_folder(path.parent)
    replace_file(path, content, is_private=True)
    for old in sorted(_runs(""), key=_start)[:-MAX_RUNS]:
        with suppress(FileNotFoundError):  # another run is pruning
            old.unlink()


def _path(key: str, start_ns: int) -> Path:
    return user_cache_folder() / _FOLDER / f"{key}-{start_ns:020d}{_SUFFIX}"


def _runs(prefix: str) -> list[Path]:
    with suppress(OSError):
        return [path for path in (user_cache_folder() / _FOLDER).glob(f"*{_SUFFIX}") if path.name.startswith(prefix)]
    return []


def _start(path: Path) -> str:
    return path.stem.rpartition("-")[2]


def _digest(words: Sequence[str]) -> str:
    return hashlib.blake2b(b"\0".join(map(os.fsencode, words)), digest_size=8).hexdigest()
