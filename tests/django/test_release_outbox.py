"""The message about a release is sent once, by one worker, across restarts and upgrades."""

import pytest

from ingest.adapters.insights.outbox import LEASE_MS
from ingest.adapters.insights.release_outbox import UPGRADE_KEY, OrmReleaseOutbox, delete_expired
from ingest.insights.releases.detection import Release
from ingest.insights.releases.notification import LOOK_BACK_MS, WARM_UP_MS
from ingest.models import ReleaseDelivery

pytestmark = pytest.mark.django_db

NOW_MS = 1_800_000_000_000
RELEASE = Release("shop", "1.5", NOW_MS - WARM_UP_MS, "1.4")


def test_one_worker_sends_and_no_other_repeats_it() -> None:
    first, later = OrmReleaseOutbox(lambda: NOW_MS), OrmReleaseOutbox(lambda: NOW_MS + LEASE_MS)
    assert [worker.try_lease("a", RELEASE) for worker in (first, first, later)] == [True, False, True]
    assert not later.is_sent("a", RELEASE)
    later.record_sent("a", RELEASE)
    delete_expired(NOW_MS + LOOK_BACK_MS)
    assert (first.is_sent("a", RELEASE), later.try_lease("a", RELEASE), first.is_sent("b", RELEASE)) == (
        True,
        False,
        False,
    )


def test_an_upgrade_repeats_nothing() -> None:
    outbox, young = OrmReleaseOutbox(lambda: NOW_MS), Release("shop", "1.6", NOW_MS - 1, "1.5")
    ReleaseDelivery.objects.create(key=UPGRADE_KEY, sent_ms=NOW_MS)
    assert (outbox.is_sent("c", RELEASE), outbox.is_sent("c", young)) == (True, False)
