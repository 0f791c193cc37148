"""A head and the block written from it return the same results as a dictionary model."""

import random
from pathlib import Path

import duckdb
import numpy as np
import pyarrow.parquet as pq
import pytest

from ingest.profiles.labels.selector import Matcher
from ingest.profiles.record.record_columns import RecordError
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity
from ingest.storage.metrics import block as blocks
from ingest.storage.metrics import block_series
from ingest.storage.metrics import head as heads
from ingest.storage.metrics.block import SampleBlock, write_samples
from ingest.storage.metrics.head import SampleHead
from ingest.storage.metrics.record import SampleRecord, decode_samples, encode_samples
from ingest.storage.metrics.samples import in_order, merged
from tests.support.writing.remote_write import Spelled, decoded_samples, named

ULID = "01" + "0" * 24
STALE = float(np.uint64(0x7FF0_0000_0000_0002).view(np.float64))
EVER = (-(2**62), 2**62)


def filled(*pushes: Spelled) -> SampleHead:
    head = SampleHead(ULID, "team-a", "ingester-1", 7)
    for push in pushes:
        head.append(SampleRecord("team-a", named(push)))
    return head


def written(head: SampleHead, folder: Path) -> SampleBlock:
    write_samples(merged(head.read((), *EVER)), BlockIdentity(ULID, "team-a", "ingester-1", 7), folder)
    return SampleBlock(Block.open(folder / ULID))


def read(part: SampleHead | SampleBlock, *matchers: Matcher, range_ms: tuple[int, int] = EVER) -> Spelled:
    return decoded_samples(merged(part.read(matchers, *range_ms)))


def test_head_and_block_hold_each_sample_once_for_any_input(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(heads, "CHUNK_SAMPLES", 50)
    monkeypatch.setattr(blocks, "ROW_GROUP_SAMPLES", 40)
    chance = random.Random(1)
    pushes: list[Spelled] = []
    for _ in range(60):
        names = chance.sample([f"m{number};pod=p{number % 3}" for number in range(9)], 3)
        pushes.append({name: [(t := chance.randrange(90), float(t))] for name in names})
    expected: Spelled = {}
    for push in pushes:
        for name, points in push.items():
            expected[name] = sorted({*expected.get(name, []), *points})
    head = filled(*pushes)
    part = written(head, tmp_path)
    monkeypatch.setattr(block_series, "MAX_CACHED_BYTES", 12_000)  # room for some of the row groups
    remembering = SampleBlock(part.block, caches_series=True)
    for one in (head, part, remembering):
        assert read(one) == expected
        for matchers in (
            [Matcher("__name__", "=", "m4")],
            [Matcher("pod", "=~", "p[01]"), Matcher("__name__", "!=", "m1")],
            [Matcher("zone", "=", "")],
            [Matcher("zone", "!=", "")],
        ):
            remaining = {
                name: inside
                for name, points in expected.items()
                if all(
                    one.matches({"__name__": name.split(";")[0], "pod": name[-2:]}.get(one.name, ""))
                    for one in matchers
                )
                and (inside := [point for point in points if 20 <= point[0] <= 60])
            }
            assert read(one, *matchers, range_ms=(20, 60)) == remaining
            found = {dict(labels)["__name__"] for labels in one.label_sets(matchers)}
            assert found >= {name.split(";")[0] for name in remaining}
    assert 6_000 < part.block.memory_bytes <= 12_000
    part.block.forget()
    assert part.block.memory_bytes == 0


def test_reading_one_series_decodes_its_row_group_only_up_to_its_row(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(blocks, "ROW_GROUP_SAMPLES", 15)
    samples: Spelled = {f"m;pod=p{pod:02}": [(time, float(pod)) for time in range(3)] for pod in range(20)}
    part = SampleBlock(written(filled(samples), tmp_path).block, caches_series=True)
    assert read(part) == samples
    decoded_rows, iter_batches = [], pq.ParquetFile.iter_batches

    def counting(*arguments, **options):
        for batch in iter_batches(*arguments, **options):
            decoded_rows.append(len(batch))
            yield batch

    monkeypatch.setattr(pq.ParquetFile, "iter_batches", counting)
    for name, points in samples.items():
        assert read(part, Matcher("pod", "=", name[-3:])) == {name: points}
    assert decoded_rows == [1, 2, 3, 4, 5] * 4
    monkeypatch.delattr(pq, "ParquetFile")  # for a value that no series has the file is not even opened
    assert read(part, Matcher("pod", "=", "p20")) == {}


def test_same_value_wins_a_timestamp_conflict_in_any_order() -> None:
    chance = random.Random(3)
    parts: list[Spelled] = [
        {
            f"m{number}": [(time, float(chance.randrange(3))) for time in sorted(chance.sample(range(30), 12))]
            for number in chance.sample(range(6), 4)
        }
        for _ in range(9)
    ]
    expected: dict[str, dict[int, float]] = {}
    for part in parts:
        for name, points in part.items():
            known = expected.setdefault(name, {})
            known.update({time: max(value, known.get(time, 0.0)) for time, value in points})
    for _ in range(5):
        chance.shuffle(parts)
        assert decoded_samples(merged(map(named, parts))) == {
            name: sorted(one.items()) for name, one in expected.items()
        }


def test_sorting_handles_many_series_with_extreme_timestamps() -> None:
    series, last_ms = 1 << 20, 9 * 10**12
    rows, times_ms = np.array([series - 1, 0, 0, 0]), np.array([last_ms, last_ms, -last_ms, last_ms])
    offsets, ordered_ms, values = in_order(series, rows, times_ms, np.array([1.0, 2.0, 3.0, 4.0]))
    assert (ordered_ms.tolist(), values.tolist()) == ([-last_ms, last_ms, last_ms], [3.0, 4.0, 1.0])
    assert offsets[[0, 1, -2, -1]].tolist() == [0, 2, 2, 3]


def test_stale_marker_survives(tmp_path: Path) -> None:
    head = filled({"up": [(1, 1.0), (2, STALE)]})
    for part in (head, written(head, tmp_path)):
        [found] = part.read((), *EVER)
        assert found.values.view(np.uint64)[1] == 0x7FF0_0000_0000_0002


def test_a_name_that_is_too_long_for_a_footer_is_found(tmp_path: Path) -> None:
    samples: Spelled = {"m" * 5000: [(1, 1.0)]}
    assert read(written(filled(samples), tmp_path), Matcher("__name__", "=", "m" * 5000)) == samples


def test_duckdb_reads_the_file_of_a_block(tmp_path: Path) -> None:
    written(filled({"up;pod=a": [(1000, 1.0), (2000, 0.0)]}), tmp_path)
    query = f"""SELECT metric, labels['pod'], epoch_ms(unnest(times)), unnest("values")
        FROM '{tmp_path}/{ULID}/samples.parquet'"""
    assert duckdb.sql(query).fetchall() == [("up", "a", 1000, 1.0), ("up", "a", 2000, 0.0)]


def test_memory_grows_with_series_and_samples() -> None:
    few = filled({"a": [(1, 1.0)]}).memory_bytes
    assert filled({"a": [(time_ms, 1.0) for time_ms in range(1000)]}).memory_bytes - few > 15_000
    assert filled({f"a{number}": [(1, 1.0)] for number in range(1000)}).memory_bytes - few > 300_000


def test_record_round_trips_and_damage_is_detected() -> None:
    samples = {"a;pod=ü": [(-5, 1.0), (7, 2.0)], "b": [(7, 0.5)]}
    data = encode_samples("team-a", named(samples))
    found = decode_samples(data)
    assert (found.tenant, decoded_samples(found.samples), len(data) % 8) == ("team-a", samples, 0)
    for place in range(len(data)):
        spoiled = bytearray(data)
        spoiled[place] ^= 0x55
        with pytest.raises(RecordError):
            decode_samples(spoiled)
