"""A backlog passes the distributor and the ingester, and a wrong clock does not."""

from dataclasses import replace

import pytest

from ingest.ingester.admission import Admission, TenantTimes, admit
from ingest.profiles.backlog import MAX_BACKLOG_AGE_NS, backlog_margin_ns, limits_after_wait
from ingest.profiles.limits import Limits
from ingest.profiles.validate import check_window
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR, NS_PER_MINUTE

NOW_NS = 20_000 * NS_PER_DAY


def is_accepted(limits: Limits, age_ns: int, waited_ns: int) -> bool:
    window_ns = limits.out_of_order_window_ns + backlog_margin_ns(limits)
    return (
        check_window(NOW_NS - age_ns, limits_after_wait(limits, waited_ns), NOW_NS) is None
        and admit(NOW_NS - age_ns, TenantTimes(NOW_NS), NS_PER_MINUTE, window_ns) is not Admission.TOO_OLD
    )


def test_a_profile_that_was_punctual_when_it_was_queued_is_accepted_after_any_wait() -> None:
    for waited_ns in range(0, MAX_BACKLOG_AGE_NS + 1, 10 * NS_PER_MINUTE):
        assert is_accepted(Limits(), waited_ns + 5 * NS_PER_MINUTE, waited_ns)
        assert not is_accepted(Limits(), waited_ns + NS_PER_HOUR, waited_ns), "its clock was wrong"


def test_a_longer_wait_is_not_honoured() -> None:
    assert not is_accepted(Limits(), MAX_BACKLOG_AGE_NS + NS_PER_DAY, MAX_BACKLOG_AGE_NS + NS_PER_DAY)


@pytest.mark.parametrize("change", [{"out_of_order_window_ns": 0}, {"reject_older_than_ns": 0}])
def test_a_window_that_is_the_strictest_limit_applies_to_a_backlog(change: dict[str, int]) -> None:
    assert not is_accepted(replace(Limits(), **change), NS_PER_DAY, NS_PER_DAY)
