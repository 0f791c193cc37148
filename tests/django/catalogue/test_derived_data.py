"""Sums and roll-ups never change a result. If they are damaged, ``verify`` reports them and they are rebuilt."""

from pathlib import Path

import pytest

from ingest.wiring import compaction
from tests.support.catalogue.verification import run
from tests.support.model.in_process import merger_by_service
from tests.support.model.ledger import END_MS, Ledger
from tests.support.model.workload import DAY_MS, SERVICES


def findings() -> list[str]:
    return [finding["kind"] for finding in run()[1]["findings"]]


def cut(path: Path) -> None:
    path.write_bytes(path.read_bytes()[:100])


def overwrite(path: Path) -> None:
    path.write_bytes(bytes(100) + path.read_bytes()[100:])


@pytest.mark.slow
@pytest.mark.parametrize("damage", [cut, overwrite, Path.unlink])
def test_damage_fails_no_query_and_is_reported_and_repaired(ledger: Ledger, damage) -> None:
    ledger.compact()
    for pattern in ("sums/*/*/sums.json", "sums/*/*/stacks.parquet", "rollups/*/functions_1h.*", "rollups/*/flame*"):
        for path in list(ledger.deployment.bucket.glob(f"*/{pattern}")):
            damage(path)
        assert ledger.counts() == ledger.expected
        assert findings() == ["derived"]
        ledger.compact()
        assert (findings(), ledger.counts(), ledger.rolled_up()) == ([], ledger.expected, 6)


def test_a_damaged_rollup_of_expired_profiles_needs_a_backup(ledger: Ledger) -> None:
    ledger.compact()
    ledger.deployment.now_ms += DAY_MS
    ledger.deployment.expire(END_MS)
    cut(*ledger.deployment.bucket.glob("*/rollups/*/costs.parquet"))
    assert findings() == ["history"]


@pytest.mark.slow
def test_a_label_that_one_block_of_an_hour_drops_is_read_from_profiles(ledger: Ledger, monkeypatch) -> None:
    monkeypatch.setattr(compaction, "get_merger", merger_by_service)
    for service in SERVICES[1:]:
        ledger.upload(service, pods=1)  # the label of a single pod is retained
    ledger.compact()
    assert ledger.counts() == ledger.expected
    assert ledger.deployment.network.reads["sums"]
    assert ledger.counts('{pod="pod1"}') == {"pod1": 2}
