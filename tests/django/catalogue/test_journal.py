"""A recovery reads only what the database lost, and the bucket's markers follow changes, not time."""

from collections.abc import Callable

import pytest

from ingest.adapters.catalogue import change_journal, identity_records
from ingest.adapters.catalogue.identity_records import read_pairing
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.application import installation
from ingest.jobs.storage import StorageMaintenance
from ingest.models import RollupRecord, Tenant
from ingest.operations.identity import IDENTITY_KEY, JOURNAL_FOLDER, RETENTION_SETTINGS_KEY, Mismatch
from ingest.storage.files.bucket import LocalBucket
from ingest.storage.files.errors import AccessDeniedError, BucketError, ThrottledError
from tests.support.model.ledger import Ledger
from tests.support.model.workload import HOUR_MS


def recorded(monkeypatch: pytest.MonkeyPatch, method: str, before: Callable[[str], None] = lambda _: None) -> list[str]:
    """Return a list that receives the key of each call of a method of the bucket. ``before`` may raise."""
    keys, original = [], getattr(LocalBucket, method)

    def record(bucket: LocalBucket, key: str, *others: object) -> object:
        before(key)
        keys.append(key)
        return original(bucket, key, *others)

    monkeypatch.setattr(LocalBucket, method, record)
    return keys


def failing(error: BucketError) -> Callable[[str], None]:
    def fail(key: str) -> None:
        if key == IDENTITY_KEY:
            raise error

    return fail


def lists_bucket_to_recover(ledger: Ledger, monkeypatch: pytest.MonkeyPatch) -> bool:
    ledger.deployment.roll_back()
    assert read_pairing(blocks_bucket()).is_behind
    with monkeypatch.context() as patch:
        prefixes = recorded(patch, "list")
        assert installation.synchronize().is_consistent
    assert ledger.counts() == ledger.expected
    assert prefixes.count("") <= 1
    return "" in prefixes


@pytest.mark.slow
def test_uploads_compactions_and_deletions_are_recovered_without_a_listing(ledger: Ledger, monkeypatch) -> None:
    with ledger.deployment.clock_ahead(5 * HOUR_MS):
        ledger.upload()
    ledger.delete()
    ledger.deployment.compact()
    rollups = set(RollupRecord.objects.values_list("ulid", "size_bytes", "flamegraphs_bytes"))
    assert not lists_bucket_to_recover(ledger, monkeypatch)
    assert rollups
    assert set(RollupRecord.objects.values_list("ulid", "size_bytes", "flamegraphs_bytes")) == rollups


@pytest.mark.slow
def test_a_job_without_a_record_is_found_once_its_sources_are_deleted(ledger: Ledger, monkeypatch) -> None:
    with monkeypatch.context() as patch:
        patch.setattr("ingest.jobs.compaction._record_job", lambda _: None)  # its worker is killed after the commit
        ledger.deployment.compact()
    ledger.deployment.now_ms += HOUR_MS
    ledger.deployment.compact()
    assert lists_bucket_to_recover(ledger, monkeypatch)


def test_an_upload_of_a_release_without_the_journal_is_recovered(ledger: Ledger, monkeypatch) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(identity_records, "write_entry", lambda *_: None)
        ledger.upload()
    ledger.upload()
    assert lists_bucket_to_recover(ledger, monkeypatch)


def test_a_reused_slot_is_not_mistaken_for_the_lost_change(ledger: Ledger, monkeypatch) -> None:
    monkeypatch.setattr(change_journal, "SLOTS", 2)
    ledger.upload()
    assert lists_bucket_to_recover(ledger, monkeypatch)


def test_the_same_copy_is_recovered_twice_with_the_uploads_of_the_first_outage(ledger: Ledger, monkeypatch) -> None:
    ledger.upload()
    ledger.deployment.roll_back()
    ledger.upload()
    installation.synchronize()
    assert lists_bucket_to_recover(ledger, monkeypatch)


@pytest.mark.parametrize(
    ("method", "error"),
    [
        ("put", ThrottledError("429")),
        ("put", BucketError("timeout", transient=True)),
        ("get", AccessDeniedError("403")),
    ],
)
def test_a_marker_that_cannot_be_written_fails_no_upload_and_a_worker_catches_up(
    ledger: Ledger, monkeypatch, method: str, error: BucketError
) -> None:
    with monkeypatch.context() as patch:
        recorded(patch, method, failing(error))
        ledger.upload()
    StorageMaintenance().check()
    assert lists_bucket_to_recover(ledger, monkeypatch) is (method == "get")


def test_an_idle_server_writes_nothing(ledger: Ledger, monkeypatch) -> None:
    ledger.deployment.compact()
    maintenance, written = StorageMaintenance(), recorded(monkeypatch, "put")
    maintenance.check()
    assert maintenance.prepare_retention()
    ledger.deployment.compact()
    assert [key for key in written if key == IDENTITY_KEY or key.startswith(JOURNAL_FOLDER)] == []


def test_a_worker_rereads_no_unchanged_settings_but_copies_a_change_at_once(ledger: Ledger, monkeypatch) -> None:
    maintenance = StorageMaintenance()
    for _ in range(2):  # the first check may advance the sequence number
        maintenance.check()
    read = recorded(monkeypatch, "get")
    maintenance.check()
    assert read == [IDENTITY_KEY]
    Tenant.objects.create(name="anonymous", compactor_retention_rules='{env="staging"} 3d')
    maintenance.check()
    assert b"staging" in blocks_bucket().get(RETENTION_SETTINGS_KEY)


def test_the_loss_of_only_a_retention_setting_is_noticed(ledger: Ledger) -> None:
    tenant = Tenant.objects.create(name="anonymous", compactor_retention_rules='{env="staging"} 3d')
    installation.synchronize()
    tenant.delete()
    ledger.deployment.roll_back()
    assert installation.synchronize().mismatch is Mismatch.STALE_RETENTION
