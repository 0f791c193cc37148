"""Thread states tell a longer wait in the code from a wait for a core."""

from dataclasses import replace
from typing import Any

import pytest

from ingest.insights.releases.analysis.code_lines import CodePath
from ingest.insights.releases.analysis.waiting import TimedCall, longer_waits
from phlareweb.common.calls.measures import Measure
from phlareweb.common.calls.summary import CallSummary
from phlareweb.common.profiles.call_sites import CallSite
from tests.support.comparing.requests import View, Work, serve
from tests.support.comparing.shop_releases import LIMIT, verdict
from tests.support.comparing.traffic import Traffic

RUNNABLE, UNKNOWN = "[runnable]", "[other]"
COMPUTE, PAUSE = Work("work", 6, 20), Work("work", 8, wait_ms=5, library="recv")


def compared(
    before: tuple[Work, ...], after: tuple[Work, ...], busy: tuple[float, float], runnable: tuple[str, str]
) -> dict[str, Any]:
    traffic = Traffic()
    for side, work in enumerate((before, after)):
        during, views = (100 * side, 100 * side + 100), [View("GET /work", 2, work)]
        serve(traffic, during, views, busy[side], runnable=runnable[side], version=str(side + 1))
    return verdict(traffic)


@pytest.mark.parametrize("busy", [(1, 1), (1, 8), (6, 8)])
@pytest.mark.parametrize("pause", [PAUSE, replace(COMPUTE, cpu_ms=0, wait_ms=5)], ids=["own line", "computing line"])
def test_a_longer_wait_is_found_beside_waits_for_a_core(pause: Work, busy: tuple[float, float]) -> None:
    result = compared((COMPUTE, pause), (COMPUTE, replace(pause, wait_ms=120)), busy, (RUNNABLE, RUNNABLE))
    assert [handler["cause"]["line"] for handler in result["handlers"]] == [pause.line]
    assert LIMIT.violations(result)


@pytest.mark.parametrize("busy", [(1, 3), (1, 20), (20, 1)])
@pytest.mark.parametrize(
    "work",
    [
        (COMPUTE, PAUSE),
        (Work("work", 6, 3), *[replace(PAUSE, wait_ms=1)] * 10),
        (COMPUTE, replace(PAUSE, wait_ms=60, contention=1.5)),
    ],
    ids=["computes", "wakes often", "waits for the same host"],
)
def test_a_busy_host_is_not_blamed_on_a_line(work: tuple[Work, ...], busy: tuple[float, float]) -> None:
    has_longer_wait = max(busy) == 20 and any(part.contention for part in work)
    assert compared(work, work, busy, (RUNNABLE, RUNNABLE))["verdict"] == ("unsure" if has_longer_wait else "equal")


@pytest.mark.parametrize("runnable", [("", RUNNABLE), (RUNNABLE, ""), (UNKNOWN, UNKNOWN)])
@pytest.mark.parametrize(("wait_ms", "busy", "expected"), [(5, 3, "equal"), (120, 1, "slower")])
def test_waits_are_inferred_if_a_side_lacks_usable_states(
    wait_ms: float, busy: float, expected: str, runnable: tuple[str, str]
) -> None:
    result = compared((COMPUTE, PAUSE), (COMPUTE, replace(PAUSE, wait_ms=wait_ms)), (1, busy), runnable)
    assert result["verdict"] == expected


@pytest.mark.parametrize("sampled_share", [0, 0.1, 1])
@pytest.mark.parametrize("cpu_ms", [0.2, 1, 5])
def test_work_that_wall_samples_have_missed_excuses_no_tripled_wait(cpu_ms: float, sampled_share: float) -> None:
    waits, computes = (CodePath(site, "", site) for site in (CallSite("ask", "a.py", 1), CallSite("sum", "a.py", 5)))

    def call(wait_ns: float, sampled_share: float) -> TimedCall:
        cpu_ns = 1e6 * cpu_ms
        summary = CallSummary.of_means(5000, {Measure.DURATION: wait_ns + cpu_ns, Measure.CPU: cpu_ns})
        return TimedCall(summary, {waits: wait_ns, computes: sampled_share * cpu_ns}, {computes: cpu_ns}, {}, 10e6)

    assert longer_waits(call(80e6, sampled_share), call(240e6, 1), host_factor=1).long == {waits: 240e6}
