"""CPU and heap profiles of V8 in the forms that Chrome, Node and Bun give them, and recordings of Chrome."""

import json
from typing import Any

import pytest

from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason
from tests.support.formats.importing import only, rejection_of
from tests.support.formats.reading import folded, frames_of, profile_of, types_of

Nodes = list[tuple[int, str, list[int]]]

TREE: Nodes = [(1, "(root)", [2, 3]), (2, "f", [4]), (3, "", []), (4, "g", [])]


def nodes_of(nodes: Nodes, parents: bool = False) -> list[dict[str, Any]]:
    above = {child: ident for ident, _, below in nodes for child in below}
    return [
        {"id": ident, "callFrame": {"functionName": name, "url": "a.js", "lineNumber": 4}}
        | (({"parent": above[ident]} if ident in above else {}) if parents else {"children": below})
        for ident, name, below in nodes
    ]


def v8(nodes: Nodes, samples: list[int], deltas: list[float], **changes: Any) -> bytes:
    return json.dumps({"nodes": nodes_of(nodes), "samples": samples, "timeDeltas": deltas} | changes).encode()


def chunk(samples: list[int], deltas: list[int], nodes: Nodes = (), **changes: Any) -> dict[str, Any]:  # type: ignore[assignment]
    profile = {"nodes": nodes_of(nodes, parents=True), "samples": samples}
    return event("ProfileChunk", {"data": {"cpuProfile": profile, "timeDeltas": deltas}}, **{"tid": 99} | changes)


def event(name: str, arguments: Any, **changes: Any) -> dict[str, Any]:
    return {"name": name, "ph": "P", "pid": 7, "tid": 1, "id": "0x1", "args": arguments} | changes


def test_a_sample_lasts_until_the_next() -> None:
    """The first delta is the time from the start to the first sample. No delta follows the last sample."""
    one = only(v8(TREE, [2, 4, 4, 3, 1, 2], [10, 20, 30, 5, 1, 7], startTime=100, endTime=180))
    assert folded(one) == {"f": 20_000, "f;g": 35_000, "(anonymous)": 1_000, "": 7_000}
    assert ("g", "a.js", 5) in frames_of(one)
    assert profile_of(one).duration_nanos == 80_000


def test_samples_are_put_in_the_order_of_their_times() -> None:
    assert folded(only(v8(TREE, [2, 4, 3, 2], [0, 10, -4, 6]))) == {"f": 6_000, "(anonymous)": 4_000, "f;g": 2_000}


def test_times_may_have_fractions() -> None:
    one = only(v8(TREE, [2, 2], [0.5, 1.25], startTime=1797561152452962.8, endTime=1797561152452972.8))
    assert (folded(one), profile_of(one).duration_nanos) == ({"f": 1_250}, 10_000)


@pytest.mark.parametrize("around", [{"profile": ...}, {"id": 3, "result": {"profile": ...}}])
def test_a_response_of_the_inspector_has_the_profile_inside(around: dict[str, Any]) -> None:
    profile = v8(TREE, [2, 2], [0, 3]).decode()
    data = json.dumps(around, default=lambda _: "here").replace('"here"', profile)
    assert folded(only(data.encode())) == {"f": 3_000}


def test_nodes_may_name_their_parents() -> None:
    data = {"nodes": nodes_of(TREE, parents=True), "samples": [4, 3, 3], "timeDeltas": [0, 2, 3]}
    assert folded(only(json.dumps(data).encode())) == {"f;g": 2_000, "(anonymous)": 3_000}


def head(**changes: Any) -> bytes:
    leaf = {"id": 3, "functionName": "g", "url": "a.js", "lineNumber": 7, "hitCount": 1, "children": []}
    f = {"id": 2, "functionName": "f", "url": "a.js", "lineNumber": 5, "hitCount": 3, "children": [leaf]}
    root = {"id": 1, "functionName": "(root)", "hitCount": 0, "children": [f]}
    return json.dumps({"head": root, "startTime": 5.5, "endTime": 5.5002} | changes).encode()


def test_the_older_format_has_a_tree_and_timestamps() -> None:
    one = only(head(samples=[2, 3, 2], timestamps=[5_500_010, 5_500_030, 5_500_060]))
    assert folded(one) == {"f": 20_000, "f;g": 30_000}
    assert frames_of(one) == {("f", "a.js", 5), ("g", "a.js", 7)}


def test_without_samples_hits_share_the_time() -> None:
    assert folded(only(head())) == pytest.approx({"f": 150_000, "f;g": 50_000}, abs=1)


def test_heap_profile_becomes_inuse_space() -> None:
    def node(name: str, size: int, *below: Any) -> dict[str, Any]:
        return {
            "callFrame": {"functionName": name, "url": "a.js", "lineNumber": 4},
            "selfSize": size,
            "children": below,
        }

    document = {"head": node("(root)", 0, node("load", 300, node("", 50)), node("cart", 7)), "samples": []}
    for data in (document, {"profile": document}):
        one = only(json.dumps(data).encode())
        assert folded(one) == {"load": 300, "load;(anonymous)": 50, "cart": 7}
        assert types_of(one) == [("inuse_space", "bytes")]
        assert dict(one.labels) == {"__name__": "memory"}


CHUNKS = [
    event("Profile", {"data": {"startTime": 5}}),
    event("Layout", {"data": ["of another shape"]}),
    chunk([2, 4], [90, 10], TREE[:1]) | {"args": chunk([2, 4], [90, 10], TREE)["args"]},
    chunk([4, 3], [20, 30]),
]


@pytest.mark.parametrize("document", [CHUNKS, {"traceEvents": CHUNKS, "metadata": {}}])
def test_a_recording_of_chrome_has_its_profile_in_chunks(document: Any) -> None:
    assert folded(only(json.dumps(document).encode())) == {"f": 10_000, "f;g": 50_000}


@pytest.mark.parametrize(
    ("lost", "expected", "count"),
    [
        ([(2, "f", [4])], {"(missing)": 10_000, "(missing);g": 50_000}, 1),
        ([(4, "g", [])], {"f": 10_000, "(missing)": 50_000}, 1),
        ([(2, "f", [4]), (4, "g", [])], {"(missing)": 60_000}, 2),
    ],
    ids=["a caller", "a leaf", "both"],
)
def test_a_recording_without_one_of_its_chunks_gives_the_rest(
    lost: Nodes, expected: dict[str, int], count: int
) -> None:
    chunks = [chunk([2, 4], [90, 10], TREE), chunk([4, 3], [20, 30])]
    nodes = chunks[0]["args"]["data"]["cpuProfile"]["nodes"]
    nodes[:] = [node for node in nodes if node["id"] not in {ident for ident, _, _ in lost}]
    one = only(json.dumps(chunks).encode())
    assert (folded(one), one.dropped) == (expected, {"missing_nodes": count})


def test_threads_of_a_recording_are_frames_when_there_are_several() -> None:
    other = [
        event("Profile", {"data": {}}, id="0x2", tid=2),
        chunk([2, 2], [0, 4], TREE, id="0x2"),
        event("thread_name", {"name": "CrRendererMain"}, ph="M", id=""),
    ]
    assert folded(only(json.dumps([*CHUNKS, *other]).encode())) == {
        "CrRendererMain;f": 10_000,
        "CrRendererMain;f;g": 50_000,
        "thread 2;f": 4_000,
    }


@pytest.mark.parametrize(
    ("data", "says"),
    [
        (v8(TREE, [9], [1]), "node 9"),
        (v8(TREE, [2], []), "1 samples but 0 time deltas"),
        (v8([], [1], [1]), "node 1"),
        (v8([(1, "(root)", [1])], [], []), "node 1"),
        (v8([(1, "(root)", [2, 2]), (2, "f", [])], [], []), "node 2"),
        (v8([(1, "(root)", [7])], [], []), "node 7"),
        (v8(TREE, [2, 2], [0, 1 << 62]), "64 bits"),
        (v8(TREE, ["x"], [1]), "JSON"),  # type: ignore[list-item]
        (json.dumps([event("Layout", {})]).encode(), "JavaScript samples"),
        (json.dumps([chunk([9], [1], TREE)]).encode(), "node 9"),
    ],
)
def test_damaged_profile_is_rejected_with_cause_or_location(data: bytes, says: str) -> None:
    rejection = rejection_of(data)
    assert rejection.reason is Reason.MALFORMED_PROFILE
    assert says in rejection.message


def test_sample_limit_is_enforced() -> None:
    nodes = [(0, "(root)", list(range(1, 12))), *((n, f"f{n}", []) for n in range(1, 12))]
    data = v8(nodes, [*range(1, 12), 1], [1] * 12)
    assert rejection_of(data, limits=Limits(max_profile_stacktrace_samples=10)).reason is Reason.SAMPLES_LIMIT
