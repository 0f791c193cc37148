"""A commit to one tenant costs the same however many others there are."""

import random
from pathlib import Path

import pytest

from ingest.ingester.head_sizes import HeadSizes
from ingest.storage.head.head import Head
from tests.support.storage.stores import Ingesters, payload


def test_commit_measures_only_the_heads_it_changed_and_status_measures_none(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store = Ingesters(tmp_path).open()
    store.commit([payload(5, tenant=f"team-{number}") for number in range(50)])
    measured: list[str] = []
    size = Head.memory_bytes

    def watched(head: Head) -> int:
        measured.append(head.tenant)
        return size.fget(head)

    monkeypatch.setattr(Head, "memory_bytes", property(watched))
    store.commit([payload(6, tenant="team-7")])
    assert store.status().heads == 50
    assert set(measured) == {"team-7"}


def test_the_sum_is_that_of_all_heads_through_seals_blocks_and_restarts(tmp_path: Path) -> None:
    choose = random.Random(4)
    ingesters = Ingesters(tmp_path)
    store = ingesters.open()
    for number in range(1, 120):
        store.commit([payload(1000 * number, tenant=f"team-{choose.randrange(6)}")])
        match choose.randrange(12):
            case 0:
                store.seal([f"team-{choose.randrange(6)}"], "test")
            case 1:
                store.write_blocks()
            case 2:
                store.close()
                store = ingesters.open()
        assert store._sizes.total_bytes == store._held_bytes() > 0 or not store.status().heads


def heads_of(tmp_path: Path, profiles: dict[str, int]) -> list[Head]:
    store = Ingesters(tmp_path).open()
    store.commit([payload(*range(1, count + 1), tenant=tenant) for tenant, count in profiles.items()])
    return [head for log in store._head_logs.values() for head in log.open_heads()]


def test_largest_heads_are_sealed_until_an_eighth_of_the_limit_is_free(tmp_path: Path) -> None:
    heads = {head.tenant: head for head in heads_of(tmp_path, {"small": 1, "large": 1000, "middle": 100})}
    sizes = HeadSizes()
    others = heads["small"].memory_bytes + heads["middle"].memory_bytes
    due = sizes.too_large(list(heads.values()), 1 << 40, 8 * others // 3 + 8)
    assert [head.tenant for head in due] == ["large"]
    assert [head.tenant for head in sizes.too_large([], 1 << 40, 8 * others // 3 - 8)] == ["large", "middle"]
    assert [head.tenant for head in sizes.too_large([], 1 << 40, 0)] == ["large", "middle", "small"]
    assert [head.tenant for head in sizes.too_large([heads["small"]], 1, 1 << 40)] == ["small"]
    assert sizes.too_large([], 1, 1 << 40) == [], "what has not grown was looked at before"
