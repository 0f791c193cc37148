from __future__ import annotations

import pytest

from phlareweb.agent.integrations.queue_time import SenderClocks, request_start

IDLE, BUSY = 5.0, 0.0


@pytest.mark.parametrize(
    "header", ["t=1700000000.250", "1700000000250", "t=1700000000250000", "1700000000250000000", "t=1700000000250 D=7"]
)
def test_a_request_start_has_any_unit(header: str) -> None:
    assert request_start(header) == 1700000000.25


@pytest.mark.parametrize("header", ["", "t=", "nan", "-1700000000", "17000000002", "1" * 400, "١" * 10])
def test_other_headers_are_ignored(header: str) -> None:
    assert request_start(header) is None


@pytest.mark.parametrize("offset", [30.0, -30.0])
def test_the_offset_of_a_clock_is_learnt_from_the_tasks_of_an_idle_worker(offset: float) -> None:
    clocks = SenderClocks("worker")
    for delivery in (0.02, 0.0, 0.01):
        clocks.offset("web", offset + delivery, IDLE)

    assert clocks.offset("web", offset + 10, BUSY) == offset
    assert clocks.offset("other", 10, BUSY) == 0
    assert [clocks.offset("web", 0.01, IDLE) for _ in range(3)][-1] == 0  # the clock has been corrected


@pytest.mark.parametrize(
    ("host", "waits", "idle_seconds"),
    [("web", (10, 10, 10), BUSY), ("web", (9, 10, 11), IDLE), ("worker", (9, 9, 9), IDLE)],
)
def test_a_real_wait_is_not_taken_for_an_offset(host: str, waits: tuple[float, ...], idle_seconds: float) -> None:
    clocks = SenderClocks("worker")

    assert [clocks.offset(host, wait, idle_seconds) for wait in waits] == [0, 0, 0]
