"""Neither a database nor a clock that goes back in time hides a profile, doubles one, or revives a deleted one."""

import random

import pytest
from django.test import Client

from ingest.adapters.catalogue import identity_records, upload_register
from ingest.adapters.catalogue.orm_catalogue import CatalogueUnavailableError, OrmCatalogue
from ingest.adapters.catalogue.orm_compaction import OrmCompaction
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.application import installation
from ingest.querier.types import UnavailableError
from ingest.storage.files.errors import BucketError
from tests.support.model.ledger import END_MS, EVERYTHING, Ledger
from tests.support.model.workload import DAY_MS, HOUR_MS


@pytest.mark.parametrize("change", [Ledger.upload, Ledger.delete, Ledger.compact])
def test_queries_fail_from_the_loss_of_one_change_until_the_recovery(ledger: Ledger, change) -> None:
    change(ledger)
    ledger.deployment.roll_back()
    for path in ("flamegraph", "history"):
        response = Client().get(f"/api/v1/{path}", {**EVERYTHING, "function": "main"})
        assert (response.status_code, b"lost recent changes" in response.content) == (503, True)
    assert Client().get("/prometheus/api/v1/query", {"query": "up", "time": END_MS / 1000}).status_code == 503
    installation.synchronize()
    assert ledger.counts() == ledger.expected


def test_a_failover_that_loses_nothing_fails_no_query(ledger: Ledger) -> None:
    ledger.deployment.roll_back()
    assert ledger.counts() == ledger.expected


def test_later_uploads_do_not_conceal_a_rollback(ledger: Ledger) -> None:
    ledger.delete()
    ledger.deployment.roll_back()
    ledger.upload()
    assert identity_records.read_pairing(blocks_bucket()).is_behind


def test_a_slow_write_does_not_leave_a_lower_number_in_the_bucket(ledger: Ledger, monkeypatch) -> None:
    write = identity_records.write_bucket_identity

    def overtaken(bucket, identity) -> None:
        monkeypatch.setattr(identity_records, "write_bucket_identity", write)
        identity_records.record_change(bucket)
        write(bucket, identity)

    monkeypatch.setattr(identity_records, "write_bucket_identity", overtaken)
    identity_records.record_change(blocks_bucket())
    pairing = identity_records.read_pairing(blocks_bucket())
    assert pairing.bucket.sequence == pairing.database.sequence


def test_an_upload_fails_if_its_row_is_lost_before_the_number_advances(ledger: Ledger, monkeypatch) -> None:
    monkeypatch.setattr(upload_register, "record_change_or_defer", lambda *_: ledger.deployment.roll_back())
    with pytest.raises(CatalogueUnavailableError):
        ledger.upload()


def test_an_unfinished_recovery_fails_queries_in_every_process_and_is_repeated(ledger: Ledger, monkeypatch) -> None:
    def fail(*_: object) -> None:
        raise BucketError("timeout", transient=True)

    ledger.upload()
    ledger.deployment.roll_back()
    with monkeypatch.context() as patch:
        patch.setattr(installation, "update_blocks", fail)
        with pytest.raises(BucketError):
            installation.synchronize()
    with pytest.raises(UnavailableError):
        OrmCatalogue().blocks("anonymous", 0, 1)  # its guard has never seen the bucket
    installation.synchronize()
    assert ledger.counts() == ledger.expected


@pytest.mark.slow
def test_a_deletion_during_a_job_is_applied_although_the_clock_was_set_back(ledger: Ledger, monkeypatch) -> None:
    commit = OrmCompaction.commit

    def delete_first(*given) -> None:
        monkeypatch.setattr(OrmCompaction, "commit", commit)
        ledger.delete()
        commit(*given)

    with ledger.deployment.clock_ahead(HOUR_MS):
        ledger.delete()
    monkeypatch.setattr(OrmCompaction, "commit", delete_first)
    ledger.compact()
    assert (ledger.counts(), ledger.rolled_up()) == ({"pod2": 2}, 2)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
@pytest.mark.generated
def test_every_profile_counts_once_in_a_history_of_rollbacks_and_clock_steps(ledger: Ledger, seed: int) -> None:
    rng, deployment = random.Random(seed), ledger.deployment

    def change() -> None:
        with deployment.clock_ahead(rng.choice([0, 0, 1, 2]) * HOUR_MS):
            rng.choice([ledger.upload, ledger.delete] if ledger.expected else [ledger.upload])()
            assert ledger.counts() == ledger.expected
            if rng.random() < 0.7:
                ledger.compact()

    for _ in range(3):
        change()
        deployment.copy_database()
        deployment.now_ms += rng.choice([0, 0, 3]) * DAY_MS  # hours are then compacted into days
        for _ in range(rng.randint(1, 3)):
            change()
        deployment.roll_back()
        if rng.random() < 0.5:
            ledger.upload()
        installation.synchronize()
        assert ledger.counts() == ledger.expected
        ledger.compact()
        assert (ledger.counts(), ledger.rolled_up()) == (ledger.expected, sum(ledger.expected.values()))
