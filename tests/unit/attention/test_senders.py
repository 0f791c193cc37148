"""A service fell silent when it sent hour by hour and then stopped; pauses that are usual say nothing."""

from __future__ import annotations

import numpy as np
import pytest

from ingest.attention.hours import Hours
from ingest.attention.senders import judge_senders
from ingest.attention.thresholds import SENT_HOURS

HOUR_MS = 3_600_000
NOW_MS = 1000 * HOUR_MS


def hours(text: str) -> Hours:
    """Return an hour for each letter, in which there are profiles where it is x."""
    return np.array([1.0 if letter == "x" else np.nan for letter in text])


ALWAYS = "x" * SENT_HOURS


@pytest.mark.parametrize(
    ("sent", "silent_hours"),
    [
        (f"{ALWAYS}..", 2),
        (f"...{ALWAYS}.", 1),
        (ALWAYS, 0),
        (f"{ALWAYS[:-1]}.", 0),
        ("x.x.x.x.x.x.x.x..", 0),
        ("...", 0),
    ],
    ids=["stopped", "new, and stopped", "sends", "too new to tell", "sends now and then", "never sent"],
)
def test_only_hourly_senders_are_reported_as_silent(sent: str, silent_hours: int) -> None:
    found = list(judge_senders({"mail": hours(sent)}, (), {}, NOW_MS))
    assert [one.since_ms for one in found] == [NOW_MS - silent_hours * HOUR_MS] * bool(silent_hours)


def test_usual_weekly_pause_or_idle_service_is_not_reported() -> None:
    silent = {"mail": hours(f"{ALWAYS}..")}
    assert not list(judge_senders(silent, {"mail"}, {}, NOW_MS))
    assert not list(judge_senders(silent, (), {"mail": NOW_MS - HOUR_MS}, NOW_MS))


def test_senders_that_stop_together_share_one_finding() -> None:
    silent = {f"service-{number}": hours(f"{ALWAYS}.") for number in range(5)}
    (found,) = judge_senders(silent, (), {}, NOW_MS)
    assert "service-0 and 4 more services" in found.text
