"""Which kernels may signal the program's threads."""

from __future__ import annotations

import pytest

from phlareweb.agent.timer_signals import has_deferred_timers


@pytest.mark.parametrize(
    ("machine", "release", "expected"),
    [
        ("x86_64", "5.10.0-28-amd64", True),
        ("x86_64", "6.1-rc1", True),
        ("x86_64", "5.4.0-150-generic", False),
        ("x86_64", "4.18.0-553.el8_10.x86_64", False),
        ("x86_64", "6.1.0-gvisor", False),
        ("aarch64", "5.15.0-1051-aws", False),
        ("aarch64", "6.8.0", True),
        ("s390x", "6.8.0", False),
        ("x86_64", "", False),
    ],
)
def test_only_known_kernels_defer_their_timers(machine: str, release: str, expected: bool) -> None:
    assert has_deferred_timers(machine, release) == expected
