from __future__ import annotations

import pytest

from phlareweb.agent.integrations.queue_time import request_start


@pytest.mark.parametrize(
    "header", ["t=1700000000.250", "1700000000250", "t=1700000000250000", "1700000000250000000", "t=1700000000250 D=7"]
)
def test_a_request_start_has_any_unit(header: str) -> None:
    assert request_start(header) == 1700000000.25


@pytest.mark.parametrize("header", ["", "t=", "nan", "-1700000000", "t=1700000000", "1" * 400, "١" * 10])
def test_other_headers_are_ignored(header: str) -> None:
    assert request_start(header) is None


@pytest.mark.parametrize("microseconds", [7, 42, 1234, 98765, 987654])
def test_haproxy_does_not_pad_its_microseconds(microseconds: int) -> None:
    assert request_start(f"t=1700000000{microseconds}") == pytest.approx(1700000000 + microseconds / 1e6, abs=1e-6)
