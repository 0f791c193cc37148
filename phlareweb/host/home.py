"""Locates the server's files that are not modules: in the checkout, or where the server's wheel has put them."""

from __future__ import annotations

from pathlib import Path

_PACKAGE = Path(__file__).resolve().parents[1]
_INSTALLED = _PACKAGE / "server" / "home"

#: Whether the server's code is there. Its folder proves nothing, because an uninstaller may leave bytecode behind.
HAS_SERVER = (_PACKAGE / "server" / "__init__.py").is_file()
#: Whether the package was installed from wheels, with or without the server. Otherwise it is in a checkout.
IS_INSTALLED = not HAS_SERVER or _INSTALLED.is_dir()
#: Contains manage.py, templates and static files. Every server process uses it as its working directory.
HOME = _INSTALLED if IS_INSTALLED else _PACKAGE.parent
