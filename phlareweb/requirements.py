"""Says what to install if a command lacks the server, or the packages of the extra ``client``.

No message names one of our distributions as a requirement, because an installer would look for it on an index.
"""

from __future__ import annotations

import re
import shlex
import sys
from importlib.util import find_spec
from typing import NoReturn

from phlareweb.host.home import HAS_SERVER, HOME, IS_INSTALLED

_SERVER_PYTHON = (3, 15)
_INSTALL_BOTH = "pip install /path/to/phlareweb /path/to/phlareweb/server"
#: A requirement in the metadata, such as ``click>=8.2; extra == "client"``.
_CLIENT_REQUIREMENT = re.compile(r"""(?P<name>[\w-]+)>=(?P<minimum>[\d.]+); extra == ["']client["']""")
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
    client, server = _installed_version("phlareweb"), _installed_version("phlareweb-server")
    if client != server:
        _exit(
            f"The server has version {server}, but the client has {client}. Install both from one release:\n"
            f"  {shlex.quote(sys.executable)} -m {_INSTALL_BOTH}"
        )


def require_client() -> None:
    """Exit with instructions if a package of the extra ``client`` is missing or too old."""
    if command := client_installation():
        _exit(f"Commands other than `phlare run`, `show`, `dump` and `attach` need the extra [client]:\n  {command}")


def client_installation() -> str:
    """Return the command that installs what the extra ``client`` lacks, or "" if it is complete."""
    from importlib.metadata import distributions

    requirements = next((found.requires for found in distributions(name="phlareweb")), None) or ()
    missing = [
        f"{requirement['name']}>={requirement['minimum']}"
        for requirement in map(_CLIENT_REQUIREMENT.fullmatch, requirements)
        if requirement and _numbers(_installed_version(requirement["name"])) < _numbers(requirement["minimum"])
    ]
    return shlex.join([sys.executable, "-m", "pip", "install", *missing]) if missing else ""


def _exit(instructions: str) -> NoReturn:
    """Exit with an error, unless the user has only asked for help."""
    if sys.argv[1:] in ([], ["-h"], ["--help"], ["help"]):
        print(f"{_USAGE}\n{instructions}")
        sys.exit()
    sys.exit(instructions)


def _installed_version(distribution: str) -> str:
    """Return "" if the distribution is not installed."""
    from importlib.metadata import distributions

    return next((found.version for found in distributions(name=distribution)), "")


def _numbers(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"[0-9]+", version)]
