"""Finds the release of a program that has none configured."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from urllib.parse import unquote

_COMMIT = r"[0-9a-f]{40}|[0-9a-f]{64}"
#: Enough to be unique in any repository. A fixed length gives the same label on every host.
_COMMIT_DIGITS = 12


def detect_release(variables: Mapping[str, str], folder: str) -> str:
    """Return the release that other monitoring tools are configured with, or else the git commit of ``folder``.

    The result is empty if there is neither.
    """
    attributes = (part.partition("=") for part in variables.get("OTEL_RESOURCE_ATTRIBUTES", "").split(","))
    otel = {name.strip(): unquote(value) for name, _, value in attributes}.get("service.version", "")
    others = (variables.get(name, "") for name in ("SENTRY_RELEASE", "DD_VERSION", "PHLARE_AGENT_REVISION"))
    return next(filter(None, map(str.strip, (otel, *others))), "") or git_commit(folder)[:_COMMIT_DIGITS]


def git_commit(folder: str) -> str:
    """Return the commit that is checked out in ``folder`` or in its nearest ancestor, or an empty string.

    The files are read directly: images often lack git, and the program must not see a child that it did not start.
    """
    folder = os.path.realpath(folder)
    while not os.path.exists(git := os.path.join(folder, ".git")):
        if folder == (folder := os.path.dirname(folder)):
            return ""
    if os.path.isfile(git):  # a linked worktree or a submodule
        git = os.path.join(folder, _read(git).removeprefix("gitdir: "))
    head = _read(git, "HEAD")
    if head.startswith("ref: "):
        branch, common = head.removeprefix("ref: "), os.path.join(git, _read(git, "commondir"))
        head = _read(common, branch) or _packed_commit(common, branch)
    return head if re.fullmatch(_COMMIT, head) else ""


def _packed_commit(git: str, branch: str) -> str:
    before, found, _ = f"{_read(git, 'packed-refs')}\n".partition(f" {branch}\n")
    return before.rpartition("\n")[2] if found else ""


def _read(*parts: str) -> str:
    try:
        with open(os.path.join(*parts), "rb") as file:
            return os.fsdecode(file.read()).strip()
    except (OSError, ValueError):
        return ""
