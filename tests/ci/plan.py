"""Chooses the stages of a CI run: ``python3 -m tests.ci.plan [all | STAGE ...]`` prints their names.

A stage is due unless it has passed with the same inputs. The history of the checkout plays no part.
"""

from __future__ import annotations

import hashlib
import os
import re
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from tests.ci.stages import STAGES, Stage, is_within


class Checkout:
    """The files of the working directory at one time, including uncommitted and new ones."""

    def __init__(self) -> None:
        command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
        paths = sorted(filter(os.path.isfile, subprocess.check_output(command, text=True).split("\0")))
        self._digests: dict[str, str] = {}
        for path in paths:
            content = Path(path).read_bytes()
            self._digests[path] = f"{hashlib.sha256(content).hexdigest()} {os.access(path, os.X_OK)}"

    def record_of(self, stage: Stage) -> Path:
        """Return the file that exists if ``stage`` has passed with these inputs."""
        inputs = [(path, digest) for path, digest in self._digests.items() if self._is_input(path, stage)]
        return _records(stage) / hashlib.sha256(repr(inputs).encode()).hexdigest()

    def _is_input(self, path: str, stage: Stage) -> bool:
        if re.fullmatch(r"tests/(?:.*/)?test_\w+\.py", path):  # no other file imports these
            return any(is_within(path, own) for own in stage.paths)
        return not any(is_within(path, ignored) for ignored in stage.ignores)


def _records(stage: Stage) -> Path:
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "phlareweb-tests", "passed", stage.name)


def _last_pass_ns(stage: Stage) -> int:
    return max((record.stat().st_mtime_ns for record in _records(stage).glob("*")), default=0)


def due_stages() -> list[Stage]:
    """Return the due stages: the required ones, and then by the age of their last pass, so that none starves."""
    checkout = Checkout()
    due = [stage for stage in STAGES if not stage.is_fixed and not checkout.record_of(stage).exists()]
    return sorted(due, key=lambda stage: (stage.may_be_postponed, _last_pass_ns(stage)))


def choose(names: Sequence[str]) -> list[Stage]:
    """Return the named stages, or else the fixed and then the due ones. Exits if a name is unknown."""
    known = [stage.name for stage in STAGES]
    if unknown := set(names) - {"all", *known}:
        sys.exit(f"unknown stage {min(unknown)!r}; choose all, or some of: {' '.join(known)}")
    if names:
        return [stage for stage in STAGES if stage.name in names or "all" in names]
    return [*(stage for stage in STAGES if stage.is_fixed), *due_stages()]


if __name__ == "__main__":
    print(*(stage.name for stage in choose(sys.argv[1:])))
