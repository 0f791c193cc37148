"""Chooses the stages of a CI run: ``python3 -m tests.ci.plan [all | STAGE ...]``.

Prints their names on standard output. Standard error says which stages are left out, and why.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Sequence

from tests.ci.stages import PINS, STAGES, Stage, is_within


def _git(*arguments: str) -> str | None:
    """Return the output of a git command, or None if it fails."""
    done = subprocess.run(["git", *arguments], capture_output=True, text=True, check=False)
    return None if done.returncode else done.stdout.strip()


def base_commit() -> str | None:
    """Return the commit from which changes count, or None if the history does not have it.

    That is where HEAD left ``CI_BASE`` if it is set, or else the upstream branch. A checkout without commits of its
    own, such as a fresh clone, is compared with its previous commit.
    """
    if named := os.environ.get("CI_BASE"):
        return _git("merge-base", "HEAD", named)
    fork_point = _git("merge-base", "HEAD", "@{upstream}") or _git("merge-base", "HEAD", "origin/HEAD")
    if fork_point and fork_point != _git("rev-parse", "HEAD"):
        return fork_point
    return _git("rev-parse", "--verify", "HEAD^")


def changed_files(base: str) -> list[str]:
    """Return the files that differ from a commit, with uncommitted and new ones. A moved file has both its paths."""
    commands = (
        ["diff", "-z", "--name-only", "--no-renames", base],
        ["ls-files", "-z", "--others", "--exclude-standard"],
    )
    return [path for command in commands for path in subprocess.check_output(["git", *command], text=True).split("\0")]


def is_due(stage: Stage, changed: Sequence[str]) -> bool:
    watched = (*stage.watches, *stage.paths, *PINS)
    return not stage.watches or any(is_within(path, parent) for path in changed for parent in watched)


def choose(names: Sequence[str]) -> tuple[list[Stage], str]:
    """Return the stages of a run with these arguments, and the reason for leaving out the others."""
    if names:
        return [stage for stage in STAGES if stage.name in names or "all" in names], "not requested"
    if (base := base_commit()) is None:
        return list(STAGES), ""
    changed = changed_files(base)
    reason = f"their tests and the code that they watch are unchanged since {base:.8}; `.ci/run all` includes them"
    return [stage for stage in STAGES if is_due(stage, changed)], reason


def main(names: Sequence[str]) -> None:
    known = [stage.name for stage in STAGES]
    if unknown := set(names) - {"all", *known}:
        sys.exit(f"unknown stage {min(unknown)!r}; choose all, or some of: {' '.join(known)}")
    chosen, reason = choose(names)
    if left_out := [stage.name for stage in STAGES if stage not in chosen]:
        print(f"stages {' '.join(left_out)}: {reason}", file=sys.stderr)
    print(*(stage.name for stage in chosen))


if __name__ == "__main__":
    main(sys.argv[1:])
