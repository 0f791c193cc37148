"""Completes ``job.py`` and ``-m module`` to the command that runs them. Uses the standard library only."""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Sequence


def with_interpreter(command: Sequence[str]) -> list[str]:
    """Return ``command``, with Python before it if it begins with ``-m`` or with a script that cannot run by itself."""
    return [_interpreter(), *command] if command[0] == "-m" or _is_plain_script(command[0]) else list(command)


def _is_plain_script(name: str) -> bool:
    if not name.endswith((".py", ".pyz")):
        return False
    if (executable := shutil.which(name)) is None:
        return os.path.isfile(name)
    return not shebang_of(executable)


def _interpreter() -> str:
    """Return the Python that the user would have typed.

    That is the one on the PATH, because pipx and uv give ``phlare`` an interpreter without the project's packages. But
    ``.venv/bin/phlare`` stands for the environment that its path names.
    """
    folders = [os.path.abspath(folder) for folder in os.get_exec_path()]
    if (own_folder := os.path.dirname(os.path.abspath(sys.argv[0]))) not in folders:
        folders.insert(0, own_folder)
    found = (shutil.which(name, path=folder) for folder in folders for name in ("python", "python3"))
    return next(filter(None, found), sys.executable)


def shebang_of(path: str) -> list[str]:
    """Return the words of a file's ``#!`` line, or an empty list if it has none or cannot be read."""
    try:
        with open(path, "rb") as file:
            return os.fsdecode(file.readline(256)).split() if file.read(2) == b"#!" else []
    except OSError:
        return []
