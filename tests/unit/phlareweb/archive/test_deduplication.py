"""``phlareweb.open`` shows each profile once, whatever replicas and compaction have left in the bucket."""

from __future__ import annotations

import random
import shutil
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

import phlareweb
from ingest.profiles.gauges import validity_ends
from ingest.profiles.stacks.columns import SampleType
from ingest.profiles.stacks.frame_names import with_named_frames
from ingest.profiles.stacks.projection import function_names
from ingest.profiles.stacks.symbols import writable
from ingest.promql.series import STALE
from ingest.storage.block.writer import BlockIdentity
from ingest.storage.metrics.block import write_samples
from phlareweb.archive.errors import ArchiveError
from tests.support.archive.stored import (
    MINUTE_NS,
    MORNING_NS,
    SERVICES,
    STACKS,
    merge,
    milliseconds,
    profile,
    queries,
    upload,
)
from tests.support.profiles.stack_model import Location, build_profile, plain
from tests.support.promql.histograms import Histogram
from tests.support.storage.pushes import Group, Sample
from tests.support.writing.native_histograms import named_histograms
from tests.support.writing.remote_write import named

COUNT = 120  #: profiles in every bucket: two hours


def three_replicas(folder: Path) -> None:
    upload(folder, map(profile, range(COUNT)), 1)


def replicas_that_differ(folder: Path) -> None:
    upload(folder, map(profile, range(100)), 1, replicas=2)
    upload(folder, map(profile, range(50, COUNT)), 10, replicas=2)


def compacted(folder: Path) -> None:
    merge(folder, upload(folder, map(profile, range(COUNT)), 1), 100)


def compacted_for_a_retention_rule(folder: Path) -> None:
    merge(folder, upload(folder, map(profile, range(COUNT)), 1), 100, rule='{service_name=~".+"}')


def compacted_and_not_yet_deleted(folder: Path) -> None:
    merge(folder, upload(folder, map(profile, range(COUNT)), 1), 100, with_sources=True)


def compacted_and_half_deleted(folder: Path) -> None:
    sources = upload(folder, map(profile, range(COUNT)), 1)
    merge(folder, sources, 100, with_sources=True)
    shutil.rmtree(sources[0])


def an_upload_of_compaction_that_has_not_ended(folder: Path) -> None:
    first, second = merge(folder, upload(folder, map(profile, range(COUNT)), 1), 100)
    late = upload(folder, map(profile, range(COUNT - 1, COUNT)), 50)
    merge(folder, [first, second, *late], 200, with_sources=True)
    shutil.rmtree(folder / f"01K{201:023d}")


def compacted_with_late_copies(folder: Path) -> None:
    merge(folder, upload(folder, map(profile, range(COUNT - 10)), 1), 100)
    upload(folder, map(profile, range(COUNT - 30, COUNT)), 50)


BUCKETS = (
    three_replicas,
    replicas_that_differ,
    compacted,
    compacted_for_a_retention_rule,
    compacted_and_not_yet_deleted,
    compacted_and_half_deleted,
    an_upload_of_compaction_that_has_not_ended,
    compacted_with_late_copies,
)


@pytest.fixture(scope="module", params=BUCKETS)
def bucket(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a bucket that one of the functions above has filled."""
    folder = tmp_path_factory.mktemp("bucket")
    request.param(folder / "team-a")
    return folder


def test_each_profile_is_shown_once_for_any_bucket_content(bucket: Path) -> None:
    with phlareweb.open(bucket) as stored:
        rows = stored.sql("SELECT time_ns, service_name, total_value FROM profiles WHERE type = 'cpu'").fetchall()
        assert sorted(rows) == [
            (
                MORNING_NS + number * MINUTE_NS,
                SERVICES[number % 3],
                sum(milliseconds(number, at) for at in range(len(STACKS))) * 10**6,
            )
            for number in range(COUNT)
        ]
        sums = stored.sql(
            "SELECT functions, sum(value)::BIGINT FROM samples JOIN stacks USING (block, stack_id) "
            "WHERE type = 'cpu' GROUP BY functions"
        ).fetchall()
        assert {tuple(functions): value for functions, value in sums} == {
            names: sum(milliseconds(number, at) for number in range(COUNT)) * 10**6 for at, names in enumerate(STACKS)
        }


def test_documented_sql_queries_give_the_expected_results(bucket: Path) -> None:
    executed = queries()
    checkout = [number for number in range(COUNT) if number % 3 == 1]
    of_stack = [sum(milliseconds(number, at) for number in checkout) * 10**6 for at in range(len(STACKS))]
    with phlareweb.open(bucket) as stored:
        found = stored.sql(executed["What is stored?"]).fetchall()
        assert [(service, kind, count) for service, kind, count, *_ in found] == [
            (service, kind, 40) for service in SERVICES for kind in ("cpu", "samples")
        ]
        found = stored.sql(executed["Which functions need most CPU time?"]).fetchall()
        assert {name: (own, total) for name, own, total in found} == {
            "main": (0, sum(of_stack[:4])),
            "work": (of_stack[1], sum(of_stack[:3])),
            "parse": (of_stack[0] + of_stack[2], of_stack[0] + of_stack[2]),
            "idle": (of_stack[3], of_stack[3]),
            "init": (of_stack[4], of_stack[4]),
        }
        found = stored.sql(executed["How does it change over time?"]).fetchall()
        assert len(found) == 8
        assert sum(seconds for _, seconds in found) == pytest.approx(sum(of_stack) / 1e9)
        found = stored.sql(executed["What did the largest profile do?"]).fetchall()
        assert dict(found) == {";".join(names): milliseconds(COUNT - 1, at) * 10**6 for at, names in enumerate(STACKS)}
        found = stored.sql(executed["What changed between two versions?"]).fetchall()
        assert {name for name, *_ in found} == {"work", "parse", "idle", "init", "[unknown]"}
        assert sum(before for _, before, *_ in found) == pytest.approx(100)
        assert sum(points for *_, points in found) == pytest.approx(0, abs=1e-9)


def test_memory_in_use_is_summed_over_concurrent_instances(tmp_path: Path) -> None:
    pods = {"a": (100, range(45)), "b": (100, range(45, 120)), "c": (50, range(0, 120, 2))}
    held = [
        Group(
            (Sample(plain("main"), (size,)),),
            1000 * size + minute,
            MORNING_NS + minute * MINUTE_NS,
            (("__name__", "memory"), ("pod", pod), ("service_name", "checkout")),
            (SampleType("inuse_space", "bytes"),),
        )
        for pod, (size, minutes) in pods.items()
        for minute in minutes
    ]
    merge(tmp_path / "team-a", upload(tmp_path / "team-a", held, 1), 100)
    with phlareweb.open(tmp_path) as stored:
        found = stored.sql(queries()["How much memory is in use?"]).fetchall()
    assert [size for _, size in found] == [150, 150]


def test_gauge_hold_durations_match_those_of_the_server(tmp_path: Path) -> None:
    rng = random.Random(1)
    groups: list[Group] = []
    for pod in range(4):
        session = [("__session_id__", "1")] * (pod // 2)
        labels = (("__name__", "goroutine"), *session, ("pod", str(pod)), ("service_name", "checkout"))
        marker = [("__sample_labels__", "route")] * (pod % 2)  # the others are of an earlier version
        of_route = tuple(sorted((*labels, ("route", "/a"), *marker)))
        time_ns = MORNING_NS + pod
        for _ in range(60):
            time_ns += rng.choices([3, 15, 60, 130, 600, 4500, 4501], [2, 9, 4, 3, 2, 1, 1])[0] * 10**9
            duration_ns = rng.choice([0, 10**8, 15 * 10**9, 121 * 10**9])
            for own in [labels, of_route][: rng.choice([1, 2])]:
                kinds = (SampleType("goroutine", "count"), SampleType("alloc_space", "bytes"))
                groups.append(Group((Sample(plain("main"), (1, 1)),), len(groups), time_ns, own, kinds, duration_ns))
    upload(tmp_path / "team-a", groups, 1)
    process = np.array([dict(one.labels)["pod"] for one in groups], np.uint64)
    time, duration = np.array([(one.time_ns, one.duration_ns) for one in groups]).T
    expected = zip(time.tolist(), (validity_ends(process, time, duration, process >= 2) - time).tolist(), strict=True)
    with phlareweb.open(tmp_path) as stored:
        assert sorted(stored.sql("SELECT time_ns, hold_ns FROM gauges").fetchall()) == sorted(expected)


def test_tenants_do_not_share_profiles(tmp_path: Path) -> None:
    three_replicas(tmp_path / "team-a")
    for path in sorted((tmp_path / "team-a").iterdir()):
        other = tmp_path / "team-b" / path.name.replace("K", "M")
        shutil.copytree(path, other)
        meta = other / "meta.json"
        meta.write_text(meta.read_text().replace("team-a", "team-b").replace(path.name, other.name))
    counts = "SELECT tenant, count(*) FROM profiles GROUP BY tenant ORDER BY tenant"
    with phlareweb.open(tmp_path) as stored:
        assert stored.sql(counts).fetchall() == [("team-a", 2 * COUNT), ("team-b", 2 * COUNT)]
    with phlareweb.open(tmp_path, tenant="team-b") as stored:
        assert stored.sql(counts).fetchall() == [("team-b", 2 * COUNT)]


def test_spans_and_traces_stay_with_their_samples(tmp_path: Path) -> None:
    def stored(number: int, **ids: int) -> Group:
        return Group((Sample(plain("main", "work"), (1, number), **ids),), number, number)

    upload(tmp_path / "team-a", [stored(1), stored(2, span=7), stored(3, span=8, trace=2**70)], 1)
    upload(tmp_path / "team-a", [stored(4)], 10)
    query = "SELECT value, span_id, hex(trace_id) FROM samples WHERE type = 'cpu' ORDER BY value"
    with phlareweb.open(tmp_path) as archive:
        assert archive.sql(query).fetchall() == [
            (1, None, None), (2, 7, None), (3, 8, (2**70).to_bytes(16, "big").hex().upper()), (4, None, None),
        ]  # fmt: skip


def test_metric_samples_are_deduplicated_and_limited_to_the_range(tmp_path: Path) -> None:
    folder = tmp_path / "bucket" / "team-a" / "metrics"
    morning_ms = MORNING_NS // 10**6
    for number, start_ms in enumerate((morning_ms, morning_ms, morning_ms + 5000)):
        ended = float(np.uint64(STALE).view(np.float64))
        samples = {
            "up;pod=a": [*((start_ms + 1000 * second, float(second)) for second in range(3)), (start_ms + 2500, ended)]
        }
        write_samples(named(samples), BlockIdentity(f"01J{number:023d}", "team-a", "ingester", 1), folder)
    with phlareweb.open(tmp_path, since="2026-12-20 08:00:01") as stored:
        found = stored.sql("SELECT tenant, metric, labels['pod'], epoch(time) % 60, value FROM metrics ORDER BY ALL")
        assert found.fetchall() == [("team-a", "up", "a", second, second % 5) for second in (1.0, 2.0, 5.0, 6.0, 7.0)]
        assert stored.sql("FROM profiles").fetchall() == []


def test_native_histograms_are_deduplicated_and_have_bucket_bounds(tmp_path: Path) -> None:
    texts = (
        "schema:-1 count:9 sum:2 z_bucket:2 z_bucket_w:0.001 buckets:[5 0 1] n_offset:1 n_buckets:[1]",
        "schema:-53 count:3 sum:1 custom_values:[1 2] buckets:[1 0 2]",
    )
    points = [(MORNING_NS // 10**6 + number, Histogram.parse(text)) for number, text in enumerate(texts)]
    for number, some in enumerate(([], [named_histograms({"wait": points})], [named_histograms({"wait": points})])):
        identity = BlockIdentity(f"01J{number:023d}", "team-a", "ingester", 1)
        write_samples(
            [named({"up": [(points[0][0], 1.0)]}), *some], identity, tmp_path / "bucket" / "team-a" / "metrics"
        )
    with phlareweb.open(tmp_path) as stored:
        assert stored.sql("SELECT metric, value FROM metrics").fetchall() == [("up", 1.0)]
        rows = stored.sql("SELECT metric, count, sum, buckets FROM histograms ORDER BY time").fetchall()
    assert [(*row[:3], [tuple(bucket.values()) for bucket in row[3]]) for row in rows] == [
        ("wait", 9, 2, [(-4, -1, 1), (-0.001, 0.001, 2), (0.25, 1, 5), (4, 16, 1)]),
        ("wait", 3, 1, [(-np.inf, 1, 1), (2, np.inf, 2)]),
    ]


def test_code_without_a_function_is_named_as_in_flame_graphs(tmp_path: Path) -> None:
    library, program, kernel = (
        (0x7F12_0000_0000, "/usr/lib/libshop.so"),
        (0x40_0000, "C:\\app\\cart.exe"),
        (0, "[kernel]"),
    )
    named = (
        (Location((), 0x7F12_0000_1A2B, library), "libshop.so+0x1a2b"),
        (Location((("", "", 0),), 0x40_1000, program), "cart.exe+0x401000"),
        (Location((), 0, program), "[cart.exe]"),
        (Location((), 0, kernel), "[kernel]"),
        (Location((), 2**64 - 1), "0xffffffffffffffff"),
        (Location(()), "[unknown]"),
        (Location((("", "", 0),)), ""),
        (Location((("inlined", "", 0), ("outer", "", 0)), 0x7F12_0000_1A2B, library), "outer;inlined"),
        (Location((("a\0b\n\u202e'", "", 0),)), "a\0b\n\u202e'"),
    )
    profile = Group(tuple(Sample((location,), (1, at)) for at, (location, _) in enumerate(named, 1)))
    upload(tmp_path / "team-a", [profile], 1)
    symbols = build_profile([(sample.stack, 1) for sample in profile.samples]).symbols
    shown = with_named_frames(writable(symbols), np.ones(len(symbols.location_mapping), np.bool_))
    assert {name for _, name in named} - {"outer;inlined"} <= set(function_names(shown))
    query = (
        "SELECT value, array_to_string(functions, ';') FROM samples JOIN stacks USING (block, stack_id) "
        "WHERE type = 'cpu' ORDER BY value"
    )
    with phlareweb.open(tmp_path) as stored:
        assert stored.sql(query).fetchall() == list(enumerate((name for _, name in named), 1))


@pytest.mark.parametrize("service", ["a\0b", "it's", "Größe\n", "\u202ecart", "{x}", "%s", "\\"])
def test_a_service_may_have_any_name(service: str, tmp_path: Path) -> None:
    labels = (("__name__", "process_cpu"), ("service_name", service))
    others = (replace(profile(0), labels=(("__name__", "process_cpu"), ("service_name", "a"))), profile(1))
    upload(tmp_path / "team-a", [replace(profile(2), labels=labels), *others], 1)
    with phlareweb.open(tmp_path, service=service) as stored:
        found = stored.sql("SELECT service_name, labels['service_name'], time_ns FROM profiles WHERE type = 'cpu'")
        assert found.fetchall() == [(service, service, MORNING_NS + 2 * MINUTE_NS)]


def test_an_empty_bucket_has_empty_views(tmp_path: Path) -> None:
    with phlareweb.open(tmp_path) as stored:
        for view in ("profiles", "samples", "stacks", "functions", "series", "blocks"):
            assert stored.arrow(view).num_rows == 0, view


def test_a_data_directory_is_distinguished_from_a_bucket(tmp_path: Path) -> None:
    three_replicas(tmp_path / "data" / "bucket" / "bucket")  # a tenant of that name
    for place in (tmp_path / "data", tmp_path / "data" / "bucket"):
        with phlareweb.open(place) as stored:
            assert stored.arrow("profiles").num_rows == 2 * COUNT
    (tmp_path / "data" / "bucket").rename(tmp_path / "data" / "ingester-0")
    three_replicas(tmp_path / "data" / "ingester-0" / "blocks" / "team-a")
    with phlareweb.open(tmp_path / "data") as stored:
        assert stored.arrow("profiles").num_rows == 0, "only what is in the bucket counts"
    with pytest.raises(ArchiveError, match="There is no folder"):
        phlareweb.open(tmp_path / "dota")
    with pytest.raises(ArchiveError, match="give a folder or s3"):
        phlareweb.open("gs://bucket")
