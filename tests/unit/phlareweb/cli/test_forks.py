"""Detection of busy forked processes that the agent does not sample."""

from __future__ import annotations

from phlareweb.cli.forks import ProfiledProcess, without_sampler

SECOND_NS = 10**9
MASTER = ProfiledProcess(10, 1, True, SECOND_NS)


def test_busy_forks_without_a_sampler_are_counted_per_parent() -> None:
    forks = [ProfiledProcess(pid, 10, False, 3 * SECOND_NS) for pid in (11, 12)]
    (found,) = without_sampler([*forks, MASTER])

    assert (found.parent, found.count, found.cpu_ns) == (10, 2, 6 * SECOND_NS)


def test_sampled_idle_and_stopped_forks_are_not_reported() -> None:
    sampling = ProfiledProcess(11, 10, True, 9 * SECOND_NS)
    resting = ProfiledProcess(12, 10, False, SECOND_NS // 100)
    stopped = ProfiledProcess(20, 1, False, 9 * SECOND_NS)
    its_child = ProfiledProcess(21, 20, False, 9 * SECOND_NS)

    assert without_sampler([MASTER, sampling, resting, stopped, its_child]) == []
