"""Locates the server's files: the checkout, or the folder that setup.py adds to an installed package."""

from __future__ import annotations

from pathlib import Path

_PACKAGE = Path(__file__).resolve().parents[1]
_INSTALLED = _PACKAGE / "server"

IS_INSTALLED = _INSTALLED.is_dir()
#: Contains manage.py, templates and static files. Every server process uses it as its working directory and imports its
#: packages from it.
HOME = _INSTALLED if IS_INSTALLED else _PACKAGE.parent
