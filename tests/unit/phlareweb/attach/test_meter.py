"""CPU time is measured per interval while threads and processes start and exit."""

from __future__ import annotations

from phlareweb.attach.meter import Meter
from phlareweb.attach.processes import CpuTimes


def test_each_interval_has_the_cpu_time_spent_in_it() -> None:
    now = {1: CpuTimes(100, {1: 60, 2: 40})}
    meter = Meter(lambda: list(now), lambda pid: now.get(pid))

    now[1] = CpuTimes(170, {1: 90, 2: 80})
    now[5] = CpuTimes(7, {5: 7})
    meter.poll()  # thread 2 and process 5 end after this
    now[1] = CpuTimes(200, {1: 110, 3: 5})
    del now[5]
    first = meter.drain()
    now[1] = CpuTimes(203, {1: 113, 3: 5})
    second = meter.drain()

    assert first.spent == {1: CpuTimes(100, {1: 50, 2: 40, 3: 5}), 5: CpuTimes(7, {5: 7})}
    assert first.lasting == {(1, 1)}
    assert second.spent == {1: CpuTimes(3, {1: 3, 3: 0})}
    assert second.lasting == {(1, 1), (1, 3)}
