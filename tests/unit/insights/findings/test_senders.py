"""A service is reported as silent if it sent profiles every hour and then stopped. Recurring pauses are ignored."""

import numpy as np
import pytest

from ingest.insights.findings.hours import Hours
from ingest.insights.findings.senders import HISTORY_HOURS, judge_senders
from ingest.insights.findings.thresholds import SENT_HOURS, STOPPED_HOURS

HOUR_MS = 3_600_000
NOW_MS = 1000 * HOUR_MS


def hours(text: str) -> Hours:
    """Return one hour per letter; ``x`` marks an hour with profiles."""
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
    found = list(judge_senders({"mail": hours(sent)}, dict, {}, NOW_MS))
    assert [one.since_ms for one in found] == [NOW_MS - silent_hours * HOUR_MS] * bool(silent_hours)


def test_an_idle_service_that_sends_empty_profiles_is_not_silent() -> None:
    assert not list(judge_senders({"mail": hours(f"{ALWAYS}..")}, dict, {"mail": NOW_MS - HOUR_MS}, NOW_MS))


DAY, OFF_AT_NIGHT = "x" * 24, "." * 9 + "x" * 15


@pytest.mark.parametrize(
    ("sent", "is_silent"),
    [
        (OFF_AT_NIGHT * 2 + "....", False),
        (OFF_AT_NIGHT * 9 + "x" + "." * 8, False),
        (OFF_AT_NIGHT * 9 + "." * 11, True),
        (OFF_AT_NIGHT * 9 + OFF_AT_NIGHT[:-3] + "..", True),
        (DAY * 5 + "." * 48 + DAY * 5 + "." * 30, False),
        (DAY * 5 + "." * 48 + DAY * 3 + "...", True),
        (OFF_AT_NIGHT * 5 + "." * 48 + OFF_AT_NIGHT + "....", False),
    ],
    ids=["second night", "an hour later", "not back", "stops early", "weekend", "on a Thursday", "Monday night"],
)
def test_a_pause_that_recurs_daily_or_weekly_is_not_silence(sent: str, is_silent: bool) -> None:
    every, recent = hours(sent.rjust(HISTORY_HOURS, ".")[-HISTORY_HOURS:]), SENT_HOURS + STOPPED_HOURS
    found = judge_senders({"mail": every[-recent:]}, lambda: {"mail": np.nan_to_num(every[:-recent])}, {}, NOW_MS)
    assert len(list(found)) == is_silent


def test_senders_that_stop_together_share_one_finding() -> None:
    silent = {f"service-{number}": hours(f"{ALWAYS}.") for number in range(5)}
    (found,) = judge_senders(silent, dict, {}, NOW_MS)
    assert "service-0 and 4 more services" in found.text
