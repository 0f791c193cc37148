"""Third-party profiles, pushed to three endpoints and read back at every storage stage.

An independent reader gives the expected contents (``expected.json`` next to the files). Queries must match before
sealing, after sealing, after the upload, and after a restart without the ingesters' local data.
"""

import gzip
import hashlib
import json
import shutil
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlencode

import pytest

from phlareweb.common.proto import push_pb2
from tests.support.cluster.catalogue import levels
from tests.support.cluster.cluster import OF_ANY_TIME, Cluster
from tests.support.formats.jfr_corpus import TICKS_PER_SECOND
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

#: Files whose stacks we name differently from the independent reader, following common conventions. Totals and stack
#: counts still agree.
NAMED_OTHERWISE = {
    # All its functions have id 0, so the reader found no names; here they are numbered like their locations.
    "dotnet.pb.gz",
    # Locations without lines: the reader names them by address, while Pyroscope leaves such frames out of a flame
    # graph.
    "malformed_no_addr_no_line.pb.gz",
}
#: Go's runtime truncated these files' stacks at 32 frames. We restore the root frames from other stacks, which makes
#: some stacks equal. The totals match the independent reader.
REPAIRED = {"go_heap_delta.pb.gz", "go_heap_medium.pb.gz", "go_heap_small.pb.gz"}
#: Its timestamp, 15 s after 1970, counts as missing. It would be stored as today, which puts the other files outside
#: the out-of-order window.
WITHOUT_TIME = "invalid_utf8.pb.gz"
SPEEDSCOPE_STACKS = {("a", "b"): 5, ("a", "b", "c"): 5, ("a", "b", "d"): 4}
ALL_TIME = (1, 4_102_444_800_000)  # 1970 to 2100 in ms


def files_of(corpus: Path) -> dict[str, Path]:
    found = {path.name: path for folder in ("pprof", "series") for path in sorted((corpus / folder).iterdir())}
    del found[WITHOUT_TIME]
    return found


def in_order(files: dict[str, Path], time_ns: dict[str, int]) -> list[str]:
    """Return the names in time order. Files without a timestamp get the push time, so they come last.

    The recordings span more years than the out-of-order window. Two from the same year are swapped, so that some arrive
    out of order.
    """
    names = sorted(files, key=lambda name: (time_ns[name] or ALL_TIME[1] * 1_000_000, name))
    one, other = (names.index(f"{name}.pb.gz") for name in ("go_heap_delta", "span_ids"))
    assert 0 < time_ns[names[other]] - time_ns[names[one]] < 366 * 86_400 * 10**9
    names[one], names[other] = names[other], names[one]
    return names


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    made = Cluster(tmp_path_factory.mktemp("corpus") / "data", environment=OF_ANY_TIME)
    made.start()
    yield made
    made.kill_everything()


def rest(cluster: Cluster, path: Path, service: str, time_ns: int) -> int:
    query = urlencode({"__name__": "corpus", "service_name": service, "endpoint": "rest", "__delta__": "false"})
    return cluster.request("POST", f"/api/v1/profiles?{query}", path.read_bytes())[0]


def connect(cluster: Cluster, path: Path, service: str, time_ns: int) -> int:
    request = push_pb2.PushRequest()
    series = request.series.add()
    for name, value in (("__name__", "corpus"), ("service_name", service), ("endpoint", "connect")):
        series.labels.add(name=name, value=value)
    series.samples.add(raw_profile=path.read_bytes())
    headers = {"Content-Type": "application/proto", "Content-Encoding": "gzip"}
    body = gzip.compress(request.SerializeToString())
    return cluster.request("POST", "/push.v1.PusherService/Push", body, headers)[0]


def ingest(cluster: Cluster, path: Path, service: str, time_ns: int, **query: str) -> int:
    if time_ns:
        # Smaller numbers are not treated as timestamps, although some profilers write them.
        query["from"] = str(max(time_ns // 10**9, 10**9))
    query = {"name": f"{service}{{endpoint=ingest,__delta__=false}}", "format": "pprof", **query}
    return cluster.request("POST", f"/ingest?{urlencode(query)}", path.read_bytes())[0]


ENDPOINTS = {"rest": rest, "connect": connect, "ingest": ingest}


def query_result(cluster: Cluster, method: str, message: dict[str, Any]) -> bytes:
    path = f"/querier.v1.QuerierService/{method}"
    status, body, headers = cluster.request(
        "POST", path, json.dumps(message).encode(), {"Content-Type": "application/json"}
    )
    assert status == 200, body[:1000]
    complete = {name.lower(): value for name, value in headers.items()}.get("phlare-complete", "true")
    assert complete == "true", headers
    return body


def call(cluster: Cluster, method: str, message: dict[str, Any]) -> dict[str, Any]:
    found: dict[str, Any] = json.loads(query_result(cluster, method, message))
    return found


def types_of(cluster: Cluster, service: str) -> dict[tuple[str, str], str]:
    """Return the stored profile types of a service by (sample type, unit)."""
    found = call(
        cluster,
        "LabelValues",
        {
            "name": "__profile_type__",
            "matchers": [f'{{service_name="{service}"}}'],
            "start": ALL_TIME[0],
            "end": ALL_TIME[1],
        },
    )
    return {(text.split(":")[1], text.split(":")[2]): text for text in found.get("names", [])}


def folded(graph: dict[str, Any]) -> dict[tuple[str, ...], int]:
    """Turn a flame graph back into folded stacks with their self values."""
    names = graph.get("names", [])
    stacks: dict[tuple[str, ...], int] = {}
    above: list[tuple[int, int, tuple[str, ...]]] = []
    for depth, level in enumerate(graph.get("levels", [])):
        values = [int(value) for value in level["values"]]
        position = 0
        here: list[tuple[int, int, bytes]] = []
        parents = iter(above)
        parent = next(parents, None)
        for offset, total, own, name in zip(values[::4], values[1::4], values[2::4], values[3::4], strict=True):
            start = position + offset
            position = start + total
            while parent is not None and not parent[0] <= start < max(parent[1], parent[0] + 1):
                parent = next(parents, None)
            assert depth == 0 or parent is not None
            path = (*parent[2], names[name]) if depth and parent is not None else ()
            here.append((start, position, path))
            if depth and own:
                stacks[path] = stacks.get(path, 0) + own
        above = here
    return stacks


def fold_sha256(stacks: dict[tuple[str, ...], int]) -> str:
    lines = sorted(f"{';'.join(stack)} {value}".encode() for stack, value in stacks.items())
    return hashlib.sha256(b"\n".join(lines)).hexdigest()


class Sums(NamedTuple):
    """A flame graph's summary, in the independent reader's format."""

    total: int
    stacks: int
    sha256: str
    by_own: dict[str, int]
    by_total: dict[str, int]


@cache
def sums(body: bytes) -> Sums:
    """Summarize a response. Endpoints and stages that agree return the same bytes, which are parsed once."""
    graph = json.loads(body).get("flamegraph", {})
    stacks = folded(graph)
    own: dict[str, int] = {}
    total: dict[str, int] = {}
    for frames, value in stacks.items():
        own[frames[-1]] = own.get(frames[-1], 0) + value
        for frame in set(frames):
            total[frame] = total.get(frame, 0) + value
    return Sums(int(graph["total"]), len(stacks), fold_sha256(stacks), own, total)


def check(cluster: Cluster, expected: dict[str, Any], files: dict[str, Path], stage: str) -> int:
    """Compare every file, endpoint and sample type with the independent reader; returns how many were compared."""
    compared = 0
    for name in files:
        for endpoint in ENDPOINTS:
            service = f"{endpoint}-{name}"
            types = types_of(cluster, service)
            for wanted in expected[name]["types"]:
                where = f"{stage}: {service} {wanted['type']}"
                type_id = types.get((wanted["type"].replace("-", "_"), wanted["unit"]))
                if wanted["total"] == 0:
                    assert type_id is None, where
                    continue
                assert type_id is not None, where
                request = {
                    "profileTypeID": type_id,
                    "labelSelector": f'{{service_name="{service}"}}',
                    "start": ALL_TIME[0],
                    "end": ALL_TIME[1],
                    "maxNodes": 1_000_000,
                }
                found = sums(query_result(cluster, "SelectMergeStacktraces", request))
                assert found.total == wanted["total"], where
                compared += 1
                if name in REPAIRED:
                    continue
                assert found.stacks == wanted["stacks_by_name"], where
                if name in NAMED_OTHERWISE:
                    continue
                assert found.sha256 == wanted["fold_sha256"], where
                for by, top in ((found.by_own, wanted["top_self"]), (found.by_total, wanted["top_total"])):
                    assert [[frame, by.get(frame)] for frame, _ in top] == top, where
    return compared


@pytest.mark.release
def test_every_file_matches_the_independent_reader(cluster: Cluster, corpus_dir: Path) -> None:
    expected = json.loads((corpus_dir / "expected.json").read_text())
    files = files_of(corpus_dir)
    time_ns = {name: expected[name]["time_nanos"] for name in files}
    for name in in_order(files, time_ns):
        for endpoint, push in ENDPOINTS.items():
            assert push(cluster, files[name], f"{endpoint}-{name}", time_ns[name]) == 200, (endpoint, name)

    compared = check(cluster, expected, files, "before sealing")
    assert compared > 2 * len(files)

    obstacle = cluster.data_dir / "bucket" / "anonymous"
    obstacle.parent.mkdir(exist_ok=True)
    obstacle.write_text("a file where the tenant's folder should be: uploads fail until it is gone")
    cluster.manage("flush", "--no-wait")
    wait_for(lambda: open_profiles(cluster) == 0, "every head is a local block")
    assert check(cluster, expected, files, "after sealing") == compared

    obstacle.unlink()
    # The recordings span years, so each ingester has one in-order block and one out-of-order block.
    wait_for(lambda: len(levels(cluster)) == 6, "six blocks are in the bucket")
    assert check(cluster, expected, files, "after the upload") == compared

    cluster.stop()
    shutil.rmtree(cluster.data_dir / "ingesters")
    cluster.start()
    assert check(cluster, expected, files, "after a restart without local data") == compared
    print(f"{compared} comparisons at each of four stages")


def test_speedscope_files_keep_their_totals(cluster: Cluster, corpus_dir: Path) -> None:
    expected = {
        "simple": {"simple.txt": ("cpu", SPEEDSCOPE_STACKS, 10_000_000)},
        "two-sampled": dict.fromkeys(("one", "two"), ("wall", SPEEDSCOPE_STACKS, 1_000_000_000)),
    }
    for file, profiles in expected.items():
        path = corpus_dir / "speedscope" / f"{file}.speedscope.json"
        service = f"speedscope-{file}"
        name = f"{service}.cpu" if file == "simple" else service  # that file has no unit
        assert ingest(cluster, path, name, 0, format="speedscope") == 200
        for name, (kind, stacks, factor) in profiles.items():
            graph = call(
                cluster,
                "SelectMergeStacktraces",
                {
                    "profileTypeID": f"{'process_cpu' if kind == 'cpu' else 'wall'}:{kind}:nanoseconds:cpu:nanoseconds",
                    "labelSelector": f'{{service_name="{service}", profile_name="{name}"}}',
                    "start": ALL_TIME[0],
                    "end": ALL_TIME[1],
                },
            ).get("flamegraph", {})
            assert folded(graph) == {stack: value * factor for stack, value in stacks.items()}, name


@pytest.mark.parametrize("recording", ["kafka_cpu", "kafka_cpu_lock_alloc"])
def test_java_recordings_match_the_output_of_pyroscope(cluster: Cluster, corpus_dir: Path, recording: str) -> None:
    folder, service = corpus_dir / "jfr", f"jfr-{recording}"
    assert ingest(cluster, folder / f"{recording}.jfr.gz", service, 0, format="jfr", sampleRate="100") == 200
    ids = call(
        cluster,
        "LabelValues",
        {
            "name": "__profile_type__",
            "matchers": [f'{{service_name="{service}", jfr_event="cpu"}}'],
            "start": ALL_TIME[0],
            "end": ALL_TIME[1],
        },
    )["names"]
    expected = json.loads((corpus_dir / "expected.json").read_text())
    wanted = {
        f"{path.name.split('.expected_')[1].split('_')[0].replace('process', 'process_cpu')}:{kind['type']}:": kind
        for path in folder.glob(f"{recording}.expected_*")
        for kind in expected[path.name]["types"]
    }
    assert len(ids) == len(wanted)
    for start, kind in wanted.items():
        (type_id,) = [one for one in ids if one.startswith(start)]
        request = {
            "profileTypeID": type_id,
            "labelSelector": f'{{service_name="{service}"}}',
            "start": ALL_TIME[0],
            "end": ALL_TIME[1],
            "maxNodes": 1_000_000,
        }
        graph = call(cluster, "SelectMergeStacktraces", request)["flamegraph"]
        if kind["type"] == "delay":  # Pyroscope reports the recording's ticks as nanoseconds
            assert int(graph["total"]) == pytest.approx(kind["total"] * 1e9 / TICKS_PER_SECOND, rel=1e-3), type_id
            continue
        assert int(graph["total"]) == kind["total"], type_id
        assert fold_sha256(folded(graph)) == kind["fold_sha256"], type_id


def open_profiles(cluster: Cluster) -> int:
    page = cluster.request("GET", "/metrics")[1].decode()
    values = [line.split()[-1] for line in page.splitlines() if line.startswith("phlare_ingester_head_profiles{")]
    return int(sum(float(value) for value in values))
