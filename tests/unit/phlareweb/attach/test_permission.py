"""A user who may not inspect a process gets the reason and a remedy."""

from __future__ import annotations

import pytest

from phlareweb.attach.permission import Circumstances, what_it_needs


@pytest.mark.parametrize(
    ("found", "words"),
    [
        (
            Circumstances(False, False, False, 0),
            ["belongs to another user", "sudo /bin/phlare attach 7 --service 'a b'"],
        ),
        (Circumstances(False, True, False, 1), ["kernel.yama.ptrace_scope is 1", "sudo /bin/phlare attach 7"]),
        (Circumstances(True, False, False, 0), ["--cap-add=SYS_PTRACE", "add: [SYS_PTRACE]", "host"]),
        (Circumstances(False, True, False, 0), ["has changed its privileges", "sudo /bin/phlare attach 7"]),
        (Circumstances(True, False, True, 1), ["although this command runs as root", "AppArmor", "phlare run"]),
        (Circumstances(True, True, True, 3), ["ptrace_scope is 3", "phlare run"]),
    ],
)
def test_error_names_the_missing_permission(found: Circumstances, words: list[str]) -> None:
    reported = what_it_needs(7, found, ["/bin/phlare", "attach", "7", "--service", "a b"])
    assert all(word in reported for word in words), reported
    assert ("Only root" in reported) == (not found.is_root)
