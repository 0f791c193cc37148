"""Blocks and files are imported completely or not at all, and skipped data is counted."""

import json
import shutil
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from ulid import ULID

from ingest.maintenance.importing.admission import DELETED, NO_TIME, TOO_OLD
from ingest.maintenance.importing.source import UnreadableSourceError
from ingest.maintenance.importing.staging import MemoryLimits
from ingest.profiles.limits import Limits
from ingest.promql.series import Labels
from ingest.storage.parts.deletions import Deletion
from phlareweb.common.time_units import NS_PER_DAY
from tests.support.promql.tsdb import PROMTOOL, blocks_of
from tests.support.storage.import_target import MIDNIGHT, NOW, Target, found

needs_promtool = pytest.mark.skipif(PROMTOOL is None, reason="no promtool on this machine")


@pytest.fixture
def target(tmp_path: Path) -> Target:
    return Target(tmp_path)


def uneven() -> dict[Labels, list[tuple[int, str]]]:
    """Return series whose times and values need every bit width of a chunk. Eighths of a second are exact as text."""
    random = np.random.default_rng(7)
    series = {}
    for number in range(12):
        steps = random.choice([125, 125, 125, 8250, 8375, 65_625, 65_750, 524_375, 524_500, 900_000], 300)
        times = (MIDNIGHT * 1000 + np.cumsum(steps)).tolist()
        odd = random.choice([0.0, -0.0, 1.0, np.inf, -np.inf, np.nan, 5e-324, -1.7976931348623157e308], 300)
        values = [np.arange(300.0), random.normal(size=300), np.ones(300), odd][number % 4].tolist()
        labels = (("__name__", f"m{number % 3}"), ("job", "zé"[number % 2]), ("n", str(number)))
        series[labels] = list(zip(times, map(repr, values), strict=True))
    return series


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """One block, beside the text that it was made of."""
    lines = [
        f'{name}{{job="{job}",n="{number}"}} {value} {time_ms / 1000}\n'
        for ((_, name), (_, job), (_, number)), points in uneven().items()
        for time_ms, value in points
    ]
    [block] = blocks_of("".join([*lines, "# EOF\n"]), tmp_path_factory.mktemp("made"), "--max-block-duration=2000h")
    return block


@pytest.fixture
def block(made: Path, tmp_path: Path) -> Path:
    return Path(shutil.copytree(made, tmp_path / "data" / made.name))


@needs_promtool
@pytest.mark.parametrize("path", [lambda block: block, lambda block: block.parents[1] / "samples.txt"])
def test_a_block_and_its_text_give_every_sample_as_it_was(target: Target, made: Path, path) -> None:
    receipt = target.run(path(made))
    assert target.stored() == uneven()
    assert (receipt.samples, receipt.left_out) == (3600, {})


def flip(at: int) -> Callable[[Path], object]:
    def change(path: Path) -> None:
        data = bytearray(path.read_bytes())
        data[at] ^= 4
        path.write_bytes(data)

    return change


def halve(path: Path) -> None:
    path.write_bytes(path.read_bytes()[: path.stat().st_size // 2])


@needs_promtool
@pytest.mark.parametrize(
    ("name", "harm", "said"),
    [
        ("index", flip(0), "does not begin with the expected Prometheus magic number"),
        ("index", flip(4), "has version 6"),
        ("index", flip(20), "the symbol table has a wrong checksum"),
        ("index", flip(84), "the series at byte 80 has a wrong checksum"),
        ("index", halve, "may be cut off"),
        ("index", Path.unlink, "is missing"),
        ("chunks/000001", flip(-9), r"the chunk at byte \d+ has a wrong checksum"),
        ("chunks/000001", halve, "past the end of the file"),
        ("chunks/000001", lambda path: path.write_bytes(b""), "cut off"),
        ("chunks/000001", Path.unlink, "is missing"),
        ("tombstones", flip(-1), "the checksum is wrong"),
    ],
)
def test_damage_is_named_and_nothing_is_stored(target: Target, block: Path, name: str, harm, said: str) -> None:
    harm(block / name)
    with pytest.raises(UnreadableSourceError, match=f"{name}.*{said}"):
        target.run(block)
    assert list(target.folder.glob("bucket/**/*.*")) == []


def amend(block: Path, **fields: object) -> None:
    meta = block / "meta.json"
    meta.write_text(json.dumps({**json.loads(meta.read_text()), **fields}))


@needs_promtool
def test_thanos_and_operator_labels_are_added_but_mimir_labels_are_not(target: Target, block: Path) -> None:
    amend(block, thanos={"labels": {"__org_id__": "team", "zone": "a", "replica": "0"}})
    (block / "tombstones").unlink()
    target.labels = (("cluster", "eu"), ("job", "other"), ("replica", ""))
    target.run(block)
    assert min(target.stored()) == (("__name__", "m0"), ("cluster", "eu"), ("job", "z"), ("n", "0"), ("zone", "a"))


def mark_in_bucket(block: Path) -> None:
    (block.parent / "markers").mkdir()
    (block.parent / "markers" / f"{block.name}-deletion-mark.json").touch()


@needs_promtool
@pytest.mark.parametrize(
    ("change", "said"),
    [
        (lambda block: (block / "deletion-mark.json").touch(), "marked for deletion"),
        (mark_in_bucket, "marked for deletion"),
        (lambda block: amend(block, compaction={"deletable": True}), "marked for deletion"),
        (lambda block: amend(block, thanos={"downsample": {"resolution": 300_000}}), "downsampled"),
    ],
)
def test_skipped_blocks_are_named(block: Path, change, said: str) -> None:
    change(block)
    result = found(block.parent)
    assert (result.sources, result.faults) == ([], [])
    assert [said in note and block.name in note for note in result.notes] == [True]


@needs_promtool
def test_folder_entries_that_are_not_blocks_are_reported(block: Path) -> None:
    (block.parent / "wal").mkdir()
    (block.parent / f"{ULID()}.tmp-for-creation").mkdir()
    (block.parent / str(ULID())).mkdir()
    result = found(block.parent)
    assert [source.name for source in result.sources] == [str(block)]
    assert ["import a Prometheus snapshot" in note for note in result.notes] == [True]
    assert ["meta.json is missing" in fault for fault in result.faults] == [True]
    [of_bucket] = found(block.parents[1]).faults
    assert of_bucket.endswith(f"specify one of the subfolders that have blocks, such as {block.parent}")


def test_text_has_escapes_exemplars_quoted_names_and_any_order(target: Target) -> None:
    lines = [
        "# TYPE a counter",
        f'a_total{{b="}} \\"\\n\\\\n",empty=""}} 2 {MIDNIGHT}.001 # {{trace_id="1"}} 1 {MIDNIGHT}\r',
        f'{{"http.calls", "k8s.pod"="x"}} +Inf {MIDNIGHT}',
        "",
        f'a_total{{b="}} \\"\\n\\\\n"}} 1e0 {MIDNIGHT}',
    ]
    target.text("\n".join(lines))
    assert target.stored() == {
        (("__name__", "a_total"), ("b", '} "\n\\n')): [(MIDNIGHT * 1000, "1.0"), (MIDNIGHT * 1000 + 1, "2.0")],
        (("__name__", "http.calls"), ("k8s.pod", "x")): [(MIDNIGHT * 1000, "inf")],
    }


@pytest.mark.parametrize(
    ("content", "said"),
    [
        (b"# HELP a\na 1\n# EOF\n", "line 2: 'a 1' has no timestamp"),
        (b"a 1 1\na 1,5 2\n# EOF\n", "line 2: 'a 1,5 2' does not have the form"),
        (b"a 1 1\n\na{b=c} 1 2\n# EOF\n", "line 3: .* does not have the form"),
        (b"a 1 1700000000\na 1 17", "the last line is not '# EOF'"),
        (b"", "the last line is not '# EOF'"),
        (b"\x1f\x8b\x08", "line 1: not UTF-8 text"),
    ],
)
def test_text_error_names_its_line(target: Target, content: bytes, said: str) -> None:
    (target.folder / "given.txt").write_bytes(content)
    with pytest.raises(UnreadableSourceError, match=said):
        target.run(target.folder / "given.txt")
    assert target.blocks == []


def test_samples_beyond_retention_and_limits_are_counted_and_left_out(target: Target) -> None:
    target.limits = replace(
        Limits(), compactor_blocks_retention_period_ns=5 * NS_PER_DAY, compactor_retention_rules='{__name__="kept"} 30d'
    )
    lines = [f"a 1 {MIDNIGHT}", f"a 2 {NOW}", f"kept 3 {MIDNIGHT}", f"a 4 {NOW}000", f'a{{b="{"c" * 9999}"}} 5 {NOW}']
    left_out = target.text("\n".join(lines)).left_out
    assert (left_out.pop(TOO_OLD), left_out.pop(NO_TIME)) == (1, 1)
    assert [("max_label_value_length" in reason, count) for reason, count in left_out.items()] == [(True, 1)]
    assert [value for points in target.stored().values() for _, value in points] == ["3.0", "2.0"]
    assert [block.meta.retention_rule for block in target.blocks] == ['{__name__="kept"}', ""]


def test_samples_that_a_deletion_would_hide_are_counted_and_left_out(target: Target) -> None:
    target.deletions = (Deletion('[["__name__", "=", "a"]]', 0, NOW * 10**9),)
    receipt = target.text(f"a 1 {MIDNIGHT}\na 2 {NOW}\nb 3 {MIDNIGHT}")
    assert (receipt.samples, receipt.left_out) == (2, {DELETED: 1})


def test_import_in_many_runs_gives_day_blocks_and_hour_blocks_for_a_partial_day(target: Target, monkeypatch) -> None:
    monkeypatch.setattr("ingest.maintenance.importing.openmetrics._BYTES_AT_ONCE", 100)
    target.room = MemoryLimits(samples=4, runs=2)
    lines = [f"m{number} {hour} {MIDNIGHT + 3600 * hour}" for number in range(2) for hour in range(26)]
    assert target.text("\n".join(lines + lines[:3])).samples == 52
    assert [(block.meta.level, block.meta.stats.samples) for block in target.blocks] == [(3, 48), (2, 2), (2, 2)]
    assert [path.name for path in sorted(target.folder.iterdir())] == ["bucket", "given.txt"]


def test_receipt_is_valid_for_the_same_content_labels_and_retention(target: Target) -> None:
    receipt = target.text(f"a 1 {NOW}")
    copy = Path(shutil.copy(target.folder / "given.txt", target.folder / "copy.txt"))
    [source] = found(copy).sources
    assert target.importer.receipt(source) == receipt
    assert replace(target, labels=(("cluster", "eu"),)).importer.receipt(source) is None
    assert (
        replace(target, limits=Limits(compactor_blocks_retention_period_ns=NS_PER_DAY)).importer.receipt(source) is None
    )
    copy.write_text(f"a 2 {NOW}\n# EOF\n")
    assert target.importer.receipt(source) is None
