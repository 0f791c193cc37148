"""Native histograms are logged, stored, merged and deleted like floats, and no process omits them silently."""

import json
import random
import shutil
from pathlib import Path
from typing import Any

import msgspec
import pytest

from ingest.profiles.labels.selector import Matcher, matchers_to_json
from ingest.query_executor import samples as reading
from ingest.query_executor.messages import ReadOp, ReadRequest, decode_reply, encode_reply
from ingest.query_executor.samples import decode_sample_reply, execute_sample_read
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity
from ingest.storage.merge import samples as merge
from ingest.storage.merge.samples import compact_metrics
from ingest.storage.metrics import block as blocks
from ingest.storage.metrics.block import HISTOGRAMS, SampleBlock, write_samples
from ingest.storage.metrics.head import SampleHead
from ingest.storage.metrics.order import place_of
from ingest.storage.metrics.record import decode_samples, encode_samples
from ingest.storage.metrics.samples import Samples
from ingest.storage.parts.deletions import Deletion
from phlareweb.common.time_units import NS_PER_HOUR
from tests.support.promql.histograms import Histogram
from tests.support.storage.merging import ulids
from tests.support.writing.native_histograms import SpelledHistograms, decoded_samples_by_kind, named_histograms
from tests.support.writing.remote_write import named

#: Never regenerated: buckets outlive the version that wrote their blocks.
GOLDEN = Path(__file__).parent / "golden" / "histograms-1" / f"01K{1:023d}"
HOUR_MS = NS_PER_HOUR // 10**6
EVER = (-(2**62), 2**62)
WIDE = Histogram.parse("{{schema:3 count:9 sum:-2.5 z_bucket:2 z_bucket_w:0.001 buckets:[5 0 1] n_buckets:[1]}}")
CUSTOM = Histogram.parse("{{schema:-53 count:2 sum:1 custom_values:[1 2] buckets:[0 2] counter_reset_hint:gauge}}")
NATIVE: SpelledHistograms = {"wait;pod=a": [(1, WIDE), (2, Histogram()), (9, CUSTOM)], "both": [(5, WIDE)]}
FLOATS = {"both": [(3, 1.0)], "up": [(3, 2.0)]}
ALL = {**FLOATS, **NATIVE, "both": [(3, 1.0), (5, WIDE)]}


def head_of(*parts: Samples[Any]) -> SampleHead:
    head = SampleHead("head", "team-a", "ingester", 1)
    for part in parts:
        head.append(decode_samples(encode_samples("team-a", part)))
    return head


def block_of(number: int, folder: Path, *parts: Samples[Any]) -> Block:
    identity = BlockIdentity(f"01K{number:023d}", "team-a", "ingester", 1)
    write_samples(parts, identity, folder)
    return Block.open(folder / identity.ulid)


def content(*parts: Block) -> dict[str, list[tuple[int, Any]]]:
    return decoded_samples_by_kind(one for part in parts for one in SampleBlock(part).read((), *EVER))


def test_heads_and_blocks_deduplicate_histograms_and_filter_by_selector_and_range(tmp_path: Path) -> None:
    head = head_of(*[named_histograms(NATIVE), named(FLOATS)] * 40)
    block = SampleBlock(block_of(1, tmp_path, *head.read((), *EVER)))
    block.check()
    for part in (head, block, SampleBlock(Block.open(GOLDEN))):
        assert decoded_samples_by_kind(part.read((), *EVER)) == ALL
        assert decoded_samples_by_kind(part.read([Matcher("pod", "=", "a")], 2, 8)) == {
            "wait;pod=a": [(2, Histogram())]
        }
        assert not any(one.are_histograms for one in part.read([Matcher("__name__", "=", "up")], *EVER))
        assert len(set(part.label_sets(()))) == 3
        assert (part.min_time_ns, part.max_time_ns) == (10**6, 9 * 10**6)


def test_same_histogram_wins_a_timestamp_conflict_in_any_order() -> None:
    twins = [Histogram.parse(f"{{{{count:3 sum:5 buckets:[{counts}]}}}}") for counts in ("1 2", "2 1")]
    parts = [named_histograms({"wait": [(1, one)]}) for one in twins]
    heads = [decoded_samples_by_kind(head_of(*some).read((), *EVER)) for some in (parts, parts[::-1])]
    assert heads[0] == heads[1] == decoded_samples_by_kind(parts) == decoded_samples_by_kind(parts[::-1])
    assert heads[0] in [{"wait": [(1, one)]} for one in twins]


def test_only_records_and_blocks_with_histograms_have_versions_that_earlier_programs_reject(tmp_path: Path) -> None:
    parts: list[Samples[Any]] = [named(FLOATS), named_histograms(NATIVE)]
    assert [encode_samples("team-a", part)[4] for part in parts] == [1, 2]
    made = [block_of(number, tmp_path, part) for number, part in enumerate(parts)]
    assert [json.loads((one.directory / "meta.json").read_text())["version"] for one in made] == [4, 6]
    assert content(made[1]) == NATIVE, "a block needs no floats"


def test_a_reply_has_floats_and_histograms_and_buckets_count_as_samples(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    head = head_of(named(FLOATS), named_histograms(NATIVE))
    request = ReadRequest(ReadOp.SAMPLES, "team-a", matchers_to_json([Matcher("__name__", "!=", "")]), 0, 10**9)
    assert (
        decoded_samples_by_kind(
            map(decode_sample_reply, decode_reply(encode_reply(execute_sample_read(request, [head, head], []))).samples)
        )
        == ALL
    )
    of_floats = msgspec.structs.replace(request, matchers=matchers_to_json([Matcher("__name__", "=", "up")]))
    assert decoded_samples_by_kind(map(decode_sample_reply, execute_sample_read(of_floats, [head], []).samples)) == {
        "up": FLOATS["up"]
    }
    monkeypatch.setattr(reading, "MAX_SAMPLES", 10)
    reply = execute_sample_read(request, [head], [])
    assert (reply.rows, reply.samples) == (6, [])


def test_a_changed_byte_is_found(tmp_path: Path) -> None:
    copy = Path(shutil.copytree(GOLDEN, tmp_path / GOLDEN.name))
    data = bytearray((copy / HISTOGRAMS).read_bytes())
    data[-int.from_bytes(data[-8:-4], "little") - 12] ^= 1  # in the last page
    (copy / HISTOGRAMS).write_bytes(data)
    with pytest.raises(BlockDamagedError, match=HISTOGRAMS):
        SampleBlock(Block.open(copy)).check()


def test_compaction_deduplicates_sorts_and_applies_deletions(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(blocks, "ROW_GROUP_SAMPLES", 100)
    monkeypatch.setattr(merge, "AT_ONCE", 600)
    chance = random.Random(3)
    sources = []
    for number in range(4):
        native = {
            f"m{name}": [(1800_000 * half, (WIDE, CUSTOM)[name % 2]) for half in sorted(chance.sample(range(4), 3))]
            for name in chance.sample(range(30), 15)
        }
        floats = named({f"up;pod={pod}": [(number, 1.0)] for pod in chance.sample(range(30), 15)})
        sources.append(block_of(number, tmp_path, floats, *[named_histograms(native)] * (number > 0)))
    expected = content(*sources)
    gone = next(name for name in expected if name.startswith("m"))
    deletion = Deletion(matchers_to_json([Matcher("__name__", "=", gone)]), 0, 2 * NS_PER_HOUR)
    metas = compact_metrics(
        sources,
        NS_PER_HOUR,
        tmp_path / "merged",
        ulids(100),
        rule_for=lambda labels: "rule" if labels[0][1] == "up" or labels[0][1].endswith("1") else "",
        deletions=[deletion],
    )
    made = [Block.open(tmp_path / "merged" / meta.ulid) for meta in metas]
    del expected[gone]
    assert content(*made) == expected
    assert sum(meta.stats.samples for meta in metas) == sum(map(len, expected.values()))
    assert sorted(meta.retention_rule for meta in metas) == ["", "", "rule", "rule"]
    for block in map(SampleBlock, made):
        for file in block.files:
            places = [place_of(one) for some in block.in_order(file) for one in some.series]
            assert places == sorted(set(places))
