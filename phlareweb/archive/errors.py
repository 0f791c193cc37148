"""``ArchiveError``, and helpers that raise it with a user-facing message."""

from __future__ import annotations

import shlex
import sys
from importlib import import_module
from typing import Any


class ArchiveError(Exception):
    """The archive cannot be opened or read; the message says why, and what to do."""


def library(name: str) -> Any:
    """Import an optional package. If it is missing, raise ``ArchiveError`` with the command that installs it."""
    try:
        return import_module(name)
    except ModuleNotFoundError as error:
        package = name.partition(".")[0]
        if error.name != package:
            raise
        command = f"{shlex.quote(sys.executable)} -m pip install {package}"
        raise ArchiveError(f"This feature needs the package {package}. Install it: {command}") from error


def utf8(value: str) -> str:
    """Return ``value`` unchanged. Raises ``ArchiveError`` if it is not valid UTF-8, which DuckDB requires."""
    try:
        value.encode()
    except UnicodeEncodeError as error:
        raise ArchiveError(f"{value} is not encoded as UTF-8.") from error
    return value
