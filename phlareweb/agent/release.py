"""Finds the release of a program that has none configured."""

from __future__ import annotations

import os
import re
import sys
import time
from collections.abc import Mapping
from functools import partial
from types import ModuleType
from typing import NamedTuple
from urllib.parse import unquote

from phlareweb.agent.constants import is_application_file

_COMMIT = r"[0-9a-f]{40}|[0-9a-f]{64}"
#: Enough to be unique in any repository. A fixed length gives the same label on every host.
_COMMIT_DIGITS = 12
#: gunicorn's configuration file, which its master runs again at each reload.
_SERVER_CONFIGURATION = "__config__"

_open, _monotonic_ns = open, partial(time.monotonic_ns)  # bound early, because the program may mock them


class Checkout(NamedTuple):
    """The git working tree from which a process loads its code."""

    folder: str
    commit: str  #: abbreviated
    read_ns: int  #: monotonic; equal in the forks that share the code of the process that read the commit


def release_of_other_tools(variables: Mapping[str, str]) -> str:
    """Return the release that other monitoring tools are configured with, or an empty string."""
    attributes = (part.partition("=") for part in variables.get("OTEL_RESOURCE_ATTRIBUTES", "").split(","))
    otel = {name.strip(): unquote(value) for name, _, value in attributes}.get("service.version", "")
    others = (variables.get(name, "") for name in ("SENTRY_RELEASE", "DD_VERSION", "PHLARE_AGENT_REVISION"))
    return next(filter(None, map(str.strip, (otel, *others))), "")


def read_checkout(folder: str) -> Checkout | None:
    """Return the checkout that ``folder`` is in, or None if it is in none that has a commit.

    The files are read directly: images often lack git, and the program must not see a child that it did not start.
    """
    folder = os.path.realpath(folder)
    while not os.path.exists(git := os.path.join(folder, ".git")):
        if folder == (folder := os.path.dirname(folder)):
            return None
    if os.path.isfile(git):  # a linked worktree or a submodule
        git = os.path.join(folder, _read(git).removeprefix("gitdir: "))
    head = _read(git, "HEAD")
    if head.startswith("ref: "):
        branch, common = head.removeprefix("ref: "), os.path.join(git, _read(git, "commondir"))
        head = _read(common, branch) or _packed_commit(common, branch)
    return Checkout(folder, head[:_COMMIT_DIGITS], _monotonic_ns()) if re.fullmatch(_COMMIT, head) else None


def checkout_of_fork(inherited: Checkout) -> Checkout:
    """Return the checkout of a new fork: its parent's if it has inherited the code, and otherwise the present one.

    gunicorn's workers, for example, load whatever is on disk when they start, unless the master has preloaded it.
    """
    for name, module in reversed(sys.modules.copy().items()):
        file = vars(module).get("__file__") if type(module) is ModuleType and name != _SERVER_CONFIGURATION else None
        is_application = type(file) is str and file.endswith(".py") and is_application_file(file)
        if is_application and os.path.realpath(str(file)).startswith(os.path.join(inherited.folder, "")):
            return inherited
    return read_checkout(inherited.folder) or inherited


def _packed_commit(git: str, branch: str) -> str:
    before, found, _ = f"{_read(git, 'packed-refs')}\n".partition(f" {branch}\n")
    return before.rpartition("\n")[2] if found else ""


def _read(*parts: str) -> str:
    try:
        with _open(os.path.join(*parts), "rb") as file:
            return os.fsdecode(file.read()).strip()
    except (OSError, ValueError):
        return ""
