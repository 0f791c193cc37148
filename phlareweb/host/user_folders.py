"""The current user's platform-specific data, state and cache folders."""

from __future__ import annotations

import os
import sys
from pathlib import Path

_NAME = "phlareweb"
#: The fallback for a user without a home directory, as in a container.
_NO_HOME = "/var/lib/phlareweb"


def user_data_folder() -> Path:
    """Return the folder for persistent data."""
    return _folder("XDG_DATA_HOME", ".local/share", "Library/Application Support")


def user_state_folder() -> Path:
    """Return the folder for data that must outlast a process, but not a machine."""
    return _folder("XDG_STATE_HOME", ".local/state", "Library/Application Support")


def user_cache_folder() -> Path:
    """Return the folder for data that can be regenerated."""
    return _folder("XDG_CACHE_HOME", ".cache", "Library/Caches")


def create_private_folder(folder: Path) -> None:
    """Create a folder and its missing parents for this user alone, as the XDG specification demands.

    ``Path.mkdir`` would give that mode only to the last folder.
    """
    if not folder.parent.exists():
        create_private_folder(folder.parent)
    folder.mkdir(mode=0o700, exist_ok=True)


def _folder(variable: str, below_home: str, on_macos: str) -> Path:
    chosen = os.environ.get(variable, "")
    if os.path.isabs(chosen):  # the XDG specification says to ignore relative paths
        return Path(chosen, _NAME)
    home = os.path.expanduser("~")
    return Path(home if os.path.isabs(home) else _NO_HOME, on_macos if sys.platform == "darwin" else below_home, _NAME)
