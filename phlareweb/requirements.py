"""Says what to install if a command lacks the server, or the packages of the extra ``client``.

No message names one of our distributions as a requirement, because an installer would look for it on an index.
"""

from __future__ import annotations

import shlex
import sys
from importlib.util import find_spec
from typing import NoReturn

from phlareweb.host.distributions import client_installation, installed_version
from phlareweb.host.home import HAS_SERVER, HOME, IS_INSTALLED

_SERVER_PYTHON = (3, 15)
_INSTALL_BOTH = "pip install /path/to/phlareweb /path/to/phlareweb/server"
_USAGE = """\
Usage: phlare COMMAND       profile programs; push and query profiles
       phlareweb COMMAND    run the server of a continuous-profiling database

  phlare run      run a Python program and profile it
  phlare show     print or compare the runs that it has saved
  phlare dump     show what a running program is doing, and why it is stuck
  phlare attach   profile a program that is already running
  phlareweb up    start the server
"""


def require_server() -> None:
    """Exit with instructions unless the server is installed, in the client's version."""
    if not HAS_SERVER or sys.version_info < _SERVER_PYTHON:
        _exit(
            "The server is not installed here. It needs Python 3.15 or later, and a virtual environment of its own:\n"
            f"  python3.15 -m venv phlareweb-env\n  phlareweb-env/bin/{_INSTALL_BOTH}"
        )
    if not IS_INSTALLED:
        if find_spec("django") is None:
            _exit(f"The server's packages are not installed here. Run `make up` in {HOME}, then .venv/bin/phlareweb.")
        return
    client, server = installed_version("phlareweb"), installed_version("phlareweb-server")
    if client != server:
        _exit(
            f"The server has version {server}, but the client has {client}. Install both from one release:\n"
            f"  {shlex.quote(sys.executable)} -m {_INSTALL_BOTH}"
        )


def require_client() -> None:
    """Exit with instructions if a package of the extra ``client`` is missing or too old."""
    if command := client_installation():
        _exit(f"Commands other than `phlare run`, `show`, `dump` and `attach` need the extra [client]:\n  {command}")


def _exit(instructions: str) -> NoReturn:
    """Exit with an error, unless the user has only asked for help."""
    if sys.argv[1:] in ([], ["-h"], ["--help"], ["help"]):
        print(f"{_USAGE}\n{instructions}")
        sys.exit()
    sys.exit(instructions)
