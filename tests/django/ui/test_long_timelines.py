"""A long range reads its charts without releases, and shows the same page as if it had read them by release."""

from pathlib import Path

import pytest

from ingest.insights.service_stats import timelines
from tests.support.model.in_process import in_process
from tests.support.model.workload import MINUTE_MS
from tests.support.singletons import override
from tests.support.site.call_requests import START_MS, push
from tests.support.site.fakes import FixedInbox
from tests.support.site.service_uploads import MS, SERVER, Stacks, bucket, uploads

pytestmark = [pytest.mark.django_db, pytest.mark.slow]

MINUTES = 6
PAGES = {"/service": {"service": "shop"}, "/endpoint": {"service": "shop", "route": "/cart"}}


def calls(count: int, mean_ms: int, has_histogram: bool) -> Stacks:
    """Without a mean, the profiler only counts the calls."""
    stacks: Stacks = {
        "calls": [((("route", "", 0),), (count, count * mean_ms * MS))],
        "process_cpu": [((SERVER,), (count * MS,))],
    }
    histogram: Stacks = {"call_durations": [((bucket(mean_ms),), (count, count * mean_ms * MS))]} if mean_ms else {}
    return stacks | histogram if has_histogram else stacks


@pytest.mark.parametrize("has_histogram", [True, False])
def test_pages_do_not_depend_on_how_their_timelines_are_read(tmp_path: Path, has_histogram: bool, monkeypatch) -> None:
    with in_process(tmp_path, START_MS + MINUTES * MINUTE_MS) as deployment, override(inbox=FixedInbox()):
        for first_minute, (version, mean_ms) in enumerate({"1.0": 0, "1.1": 100, "1.2": 400}.items()):
            for minute in range(first_minute, MINUTES):
                stacks = calls(60 + minute, mean_ms, has_histogram)
                push(deployment, uploads(stacks, minute, {"route": "/cart"}, service_name="shop", version=version))
        by_release = {path: deployment.get(path, parameters) for path, parameters in PAGES.items()}
        assert all(b"Duration" in page for page in by_release.values())
        monkeypatch.setattr(timelines, "_LONG_MS", 0)
        assert {path: deployment.get(path, parameters) for path, parameters in PAGES.items()} == by_release
