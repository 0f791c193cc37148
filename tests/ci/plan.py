"""Chooses the stages of a CI run: ``python3 -m tests.ci.plan [all | STAGE ...]`` prints their names.

A stage is due unless it has passed with the same inputs within a day. So a change to other files that breaks it is
found a day later. A new machine has no passes, and a slow one needs hours for all required stages. So these run beyond
the budget only if their inputs differ from those of ``VERIFIED_COMMIT``. The parent commit would not do for that,
because it may never have been tested.
"""

import hashlib
import os
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from tests.ci.stages import SHARED_INPUTS, STAGES, Stage, is_within

PASS_VALID_SECONDS = 24 * 3600
#: Every required stage has passed with the inputs that it has in this commit. Move it only to another such commit.
VERIFIED_COMMIT = "b61b9d93801a94b0b0ee07e585edac536f58387a"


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
        """Return the file that exists if ``stage`` has passed with these inputs. It has the duration in seconds."""
        inputs = [(path, digest) for path, digest in self._digests.items() if self._is_input(path, stage)]
        return _records(stage) / hashlib.sha256(repr(inputs).encode()).hexdigest()

    def has_passed(self, stage: Stage) -> bool:
        """Return whether ``stage`` has passed with these inputs within a day."""
        return _passed_at(self.record_of(stage)) >= time.time() - PASS_VALID_SECONDS

    def must_run(self, stage: Stage) -> bool:
        """Return whether a default run cannot pass without ``stage``."""
        if stage.may_be_postponed or self.has_passed(stage):
            return False
        changed = _changed_since(VERIFIED_COMMIT)
        return stage.is_fixed or changed is None or any(self._is_input(path, stage) for path in changed)

    def _is_input(self, path: str, stage: Stage) -> bool:
        """Every file is an input of a fixed stage."""
        parents = (*SHARED_INPUTS, *stage.inputs, *stage.paths)
        return stage.is_fixed or any(is_within(path, parent) for parent in parents)


def _changed_since(commit: str) -> list[str] | None:
    """Return the files that were edited, added or deleted, or None if the commit is unknown, as in a shallow clone."""
    tracked = subprocess.run(
        ["git", "diff", "-z", "--name-only", "--no-renames", commit, "--"], capture_output=True, text=True, check=False
    )
    if tracked.returncode:
        return None
    untracked = subprocess.check_output(["git", "ls-files", "-z", "--others", "--exclude-standard"], text=True)
    return (tracked.stdout + untracked).split("\0")[:-1]


def _records(stage: Stage) -> Path:
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "phlareweb-tests", "passes", stage.name)


def _passed_at(record: Path | None) -> float:
    """Return the Unix time of a pass, or 0 if there was none."""
    return record.stat().st_mtime if record and record.exists() else 0.0


def _last_record(stage: Stage) -> Path | None:
    return max(_records(stage).glob("*"), key=_passed_at, default=None)


def expected_minutes(stage: Stage) -> float:
    """Return how long the stage took when it last passed on this machine, or else its stated duration."""
    record = _last_record(stage)
    return float(record.read_text()) / 60 if record else stage.minutes


def due_stages() -> list[Stage]:
    """Return the due stages: the required ones, and then by the age of their last pass, so that none starves."""
    checkout = Checkout()
    due = [stage for stage in STAGES if not stage.is_fixed and not checkout.has_passed(stage)]
    return sorted(due, key=lambda stage: (stage.may_be_postponed, _passed_at(_last_record(stage))))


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
