"""Whoever may not look into a process is told why, and what to do."""

from __future__ import annotations

import pytest

from ingest.cli.attach.permission import Circumstances, what_it_needs


@pytest.mark.parametrize(
    ("found", "words"),
    [
        (
            Circumstances(False, False, False, 0),
            ["belongs to another user", "sudo /bin/phlare attach 7 --service 'a b'"],
        ),
        (Circumstances(False, True, False, 1), ["kernel.yama.ptrace_scope is 1", "sudo /bin/phlare attach 7"]),
        (Circumstances(True, False, False, 0), ["--cap-add=SYS_PTRACE", "add: [SYS_PTRACE]", "host"]),
        (Circumstances(True, True, True, 3), ["ptrace_scope is 3", "phlare run"]),
    ],
)
def test_it_says_what_is_missing(found: Circumstances, words: list[str]) -> None:
    told = what_it_needs(7, found, ["/bin/phlare", "attach", "7", "--service", "a b"])
    assert all(word in told for word in words), told
