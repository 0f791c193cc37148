"""pstats files are parsed without the interpreter's own reader, and converted to estimated stacks or rejected."""

import cProfile
import marshal
import pstats
from collections import Counter
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from ingest.profiles.formats.errors import ConversionError
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.marshal_reader import MarshalReader
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason, Rejection
from tests.support.formats.importing import only, rejection_of
from tests.support.formats.reading import folded, frames_of, self_and_total, types_of

F, G, H = ("a.py", 1, "f"), ("b.py", 2, "g"), ("~", 0, "<built-in method x>")

keys = st.tuples(st.text(max_size=3), st.integers(-(1 << 70), 1 << 70), st.text(max_size=20))
simple = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(-(1 << 90), 1 << 90),
    st.floats(allow_nan=False),
    st.binary(max_size=5),
    st.text(),
)
values = st.recursive(
    simple,
    lambda inner: st.one_of(st.lists(inner, max_size=4).map(tuple), st.dictionaries(keys, inner, max_size=3)),
    max_leaves=8,
)


def read_or_rejection(data: bytes) -> Any:
    try:
        return MarshalReader(data).read()
    except ConversionError as error:
        return error.rejection


@given(values, st.integers(2, 4))
def test_marshal_output_is_read(value: Any, version: int) -> None:
    read = read_or_rejection(marshal.dumps(value, version))
    assert read == value or (isinstance(read, Rejection) and "too deep" in read.message)


@given(st.binary(max_size=60), st.sampled_from([b"{", b"\xfb)\x03", b"(", b"\xa9\x02r"]))
def test_any_bytes_are_read_or_rejected(data: bytes, begin: bytes) -> None:
    read = read_or_rejection(begin + data)
    assert not isinstance(read, Rejection) or read.reason is Reason.MALFORMED_PROFILE


def work(depth: int) -> int:
    return sum(range(200)) + (work(depth - 1) if depth else len(sorted([3, 1, 2])))


def test_a_real_profile_keeps_the_own_time_and_the_calls_of_every_function(tmp_path: Path) -> None:
    profiler = cProfile.Profile()
    profiler.runcall(work, 5)
    profiler.dump_stats(tmp_path / "stats")
    one = only((tmp_path / "stats").read_bytes())
    expected = pstats.Stats(str(tmp_path / "stats")).stats  # type: ignore[attr-defined]
    for column, number, factor in ((0, 1, 1), (1, 2, 10**9)):
        own: dict[str, int] = {}
        for stack, value in folded(one, column).items():
            own[stack.rsplit(";", 1)[-1]] = own.get(stack.rsplit(";", 1)[-1], 0) + value
        for (_, _, name), row in expected.items():
            assert own.get(name, 0) == pytest.approx(row[number] * factor, abs=1)
    assert dict(one.labels) == {"__name__": "wall", "stacks": "estimated"}


def test_a_function_has_the_time_of_all_it_called() -> None:
    data = stats(
        f=(1, 1, 0.1, 2.0, {}),
        g=(2, 2, 0.5, 1.9, {F: (2, 2, 0.5, 1.9)}),
        h=(7, 7, 1.4, 1.4, {G: (7, 7, 1.4, 1.4)}),
    )
    name = H[2]
    assert folded(only(data), 1) == {"f": 10**8, "f;g": 5 * 10**8, f"f;g;{name}": 14 * 10**8}
    assert folded(only(data), 0) == {"f": 1, "f;g": 2, f"f;g;{name}": 7}


def test_callee_time_is_split_in_proportion_to_caller_time() -> None:
    """``h`` took 3 s for ``f`` and 1 s for ``g``; what it called is divided alike."""
    below = ("c.py", 9, "below")
    rows = {
        F: (1, 1, 0.0, 3.0, {}),
        G: (1, 1, 0.0, 1.0, {}),
        H: (4, 4, 0.0, 4.0, {F: (2, 2, 0.0, 3.0), G: (2, 2, 0.0, 1.0)}),
        below: (8, 8, 4.0, 4.0, {H: (8, 8, 4.0, 4.0)}),
    }
    one = only(marshal.dumps(rows))
    assert +folded(one, 1) == {f"f;{H[2]};below": 3 * 10**9, f"g;{H[2]};below": 10**9}
    assert sum(folded(one, 0).values()) == 14


def test_many_stacks_of_few_functions_are_bounded() -> None:
    """Each of 30 layers calls both functions of the next: 2**30 stacks."""
    layer = [[("a.py", depth, f"{side}{depth}") for side in "lr"] for depth in range(30)]
    rows = {
        function: (
            2,
            2,
            1.0,
            30.0 - depth,
            dict.fromkeys(layer[depth - 1] if depth else (), (1, 1, 0.5, 15 - depth / 2)),
        )
        for depth, functions in enumerate(layer)
        for function in functions
    }
    stacks = folded(only(marshal.dumps(rows), limits=Limits(max_profile_stacktrace_samples=500)), 1)
    assert self_and_total(stacks)[1] == {name: row[3] * 10**9 for (_, _, name), row in rows.items()}
    assert len(stacks) <= 500


def pstats_of(stacks: dict[str, int], *, sampled: bool = False) -> bytes:
    """Return the statistics that a profiler writes for folded stacks with milliseconds."""
    own, total = self_and_total(Counter(stacks))
    edges: dict[str, Counter[str]] = {name: Counter() for name in total}
    for stack, value in stacks.items():
        pairs = list(pairwise(stack.split(";")))
        for caller, callee in pairs if sampled else set(pairs):
            edges[callee][caller] += value
    rows: dict[Any, Any] = {("__sampled__",): True} if sampled else {}
    for name, callers in edges.items():
        by_key = {("a.py", 1, one): ms if sampled else (1, 1, 0.0, ms / 1000) for one, ms in callers.items()}
        calls = total[name] if sampled else len(callers) + any(stack.split(";")[0] == name for stack in stacks)
        rows["a.py", 1, name] = (own[name] if sampled else calls, calls, own[name] / 1000, total[name] / 1000, by_key)
    return marshal.dumps(rows)


def in_ns(stacks: dict[str, int]) -> Counter[str]:
    return +Counter({stack: ms * 10**6 for stack, ms in stacks.items()})


@pytest.mark.parametrize("sampled", [False, True])
@pytest.mark.parametrize(
    "stacks",
    [
        pytest.param({"main;wrapper;view": 15, "main;wrapper;view;wrapper;query": 70}, id="shared decorator"),
        pytest.param(
            {"get;inner;auth;sleep": 20, "get;inner;auth;inner;gzip": 3, "get;inner;auth;inner;gzip;inner;view": 40},
            id="middleware",
        ),
        pytest.param({"main;price": 7, "main;wait": 3, "thread;wait": 5}, id="two roots"),
    ],
)
def test_stacks_that_the_figures_determine_are_recovered(stacks: dict[str, int], sampled: bool) -> None:
    one = only(pstats_of(stacks, sampled=sampled))
    assert +folded(one, -1) == in_ns(stacks)
    assert types_of(one) == [("calls", "count"), ("wall", "nanoseconds")][sampled:]


random_stacks = st.dictionaries(
    st.lists(st.sampled_from("abcdefgh"), min_size=1, max_size=10).map(";".join),
    st.integers(1, 999),
    min_size=1,
    max_size=15,
)


@pytest.mark.slow
@settings(max_examples=300)
@given(random_stacks, st.booleans())
def test_any_program_keeps_the_self_and_total_time_of_every_function(stacks: dict[str, int], sampled: bool) -> None:
    estimated = +folded(only(pstats_of(stacks, sampled=sampled)), -1)
    assert self_and_total(estimated) == self_and_total(in_ns(stacks))


milliseconds = st.integers(0, 99)
random_graphs = st.dictionaries(
    st.sampled_from("abcdef"),
    st.tuples(st.integers(1, 9), milliseconds, milliseconds, st.dictionaries(st.sampled_from("abcdef"), milliseconds)),
    min_size=1,
)


@pytest.mark.slow
@settings(max_examples=300)
@given(random_graphs)
def test_figures_that_contradict_their_edges_are_preserved_too(
    graph: dict[str, tuple[int, int, int, dict[str, int]]],
) -> None:
    rows = {
        ("a.py", 1, name): (
            calls,
            calls,
            own / 1000,
            (own + below) / 1000,
            {("a.py", 1, one): (1, 1, 0.0, ms / 1000) for one, ms in callers.items()},
        )
        for name, (calls, own, below, callers) in graph.items()
    }
    one = only(marshal.dumps(rows))
    (calls, _), (own, total) = self_and_total(folded(one, 0)), self_and_total(folded(one, 1))
    for name, (its_calls, own_ms, below_ms, _) in graph.items():
        assert (calls[name], own[name]) == (its_calls, own_ms * 10**6)
        assert total[name] == pytest.approx((own_ms + below_ms) * 10**6, abs=1000)


@pytest.mark.parametrize(
    ("rows", "expected"),
    [
        (
            {"f": (1, 1, 0.0, 0.5, {}), "g": (1, 1, 0.1, 0.5, {F: (1, 1, 0.1, 0.5)})},
            {"f;g": 100, "f;g;(not profiled)": 400},
        ),
        (
            {"f": (1, 1, 0.1, 0.7, {}), "g": (1, 1, 0.2, 0.2, {F: (1, 1, 0.2, 0.2)})},
            {"f": 100, "f;g": 200, "f;(not profiled)": 400},
        ),
        ({"f": (1, 1, 0.0, 0.3, {})}, {"f;(not profiled)": 300}),
    ],
)
def test_time_in_hidden_callees_is_shown_and_reported(rows: dict[str, Any], expected: dict[str, int]) -> None:
    one = only(stats(**rows))
    assert +folded(one, 1) == in_ns(expected)
    assert "(not profiled)" in one.notes[-1]


def test_a_caller_whose_time_was_lost_still_contains_its_callee() -> None:
    one = only(stats(f=(1, 1, 0.1, 0.5, {}), g=(1, 1, 0.4, 0.4, {F: (0, 0, 0.0, 0.0)})))
    assert +folded(one, 1) == in_ns({"f": 100, "f;g": 400})


def test_the_type_says_which_clock_was_used() -> None:
    data = pstats_of({"main": 5})
    one = only(data, ImportHints("cpu"))
    assert (dict(one.labels)["__name__"], types_of(one)[1]) == ("process_cpu", ("cpu", "nanoseconds"))
    assert not any("clock" in note for note in one.notes)
    assert any("clock" in note for note in only(data).notes)
    assert "wall or cpu" in rejection_of(data, ImportHints("alloc_space")).message


def stats(**rows: Any) -> bytes:
    return marshal.dumps({{"f": F, "g": G, "h": H}[name]: row for name, row in rows.items()})


def test_calls_of_a_function_by_itself_are_its_own() -> None:
    data = stats(f=(1, 1, 0.5, 2.0, {}), g=(3, 4, 1.5, 1.5, {F: (3, 3, 1.25, 1.5), G: (1, 1, 0.25, 0.25)}))
    one = only(data)
    assert folded(one, 0) == {"f": 1, "f;g": 4}
    assert folded(one, 1) == {"f": 500_000_000, "f;g": 1_500_000_000}
    assert ("f", "a.py", 1) in frames_of(one)


def test_the_older_profiler_counts_callers_without_measuring_them() -> None:
    one = only(stats(f=(2, 2, 0.5, 0.5, {G: 2})))
    assert +folded(one, 0) == {"g;f": 2}
    assert +folded(one, 1) == {"g;f": 500_000_000}


def test_caller_edges_never_exceed_the_function_total() -> None:
    data = stats(f=(1, 1, 0.5, 0.5, {G: (9, 9, 9.0, 9.0), H: (-1, -1, -1.0, 0.0)}))
    assert sum(folded(only(data), 0).values()) == 1
    assert sum(folded(only(data), 1).values()) == 500_000_000


def test_functions_that_are_not_python_have_no_file() -> None:
    assert frames_of(only(stats(h=(1, 1, 0.5, 0.5, {})))) == {("<built-in method x>", "", 0)}


@pytest.mark.parametrize(
    ("data", "says"),
    [
        (b"", "cut off"),
        (b"\xfb)\x03", "longer than the file"),
        (marshal.dumps({F: (1, 1, 0.5, 0.5, {})})[:-2], "cut off"),
        (marshal.dumps((1, 2)), "not a dict"),
        (marshal.dumps({F: 1}), "function entry"),
        (marshal.dumps({F: (1, 1, 0.5, 0.5)}), "function entry"),
        (marshal.dumps({F: (1, 1, "x", 0.5, {})}), "function entry"),
        (marshal.dumps({F: (1, 1, 0.5, 0.5, {G: (1, 2)})}), "caller entry"),
        (marshal.dumps({F: (1, 1, 0.5, 0.5, {G: "x"})}), "caller entry"),
        (marshal.dumps({F: (1, 1, float("inf"), 0.5, {})}), "out of range"),
        (marshal.dumps({F: (1, 1, float("nan"), 0.5, {})}), "out of range"),
        (marshal.dumps({F: (1, 1, 1e300, 0.5, {})}), "out of range"),
        (marshal.dumps({F: (1, 1 << 64, 0.5, 0.5, {})}), "64 bits"),
        (marshal.dumps({("a", "b", 3): (1, 1, 0.5, 0.5, {})}), "(file, line, name)"),
        (marshal.dumps({"f": 1}), "(file, line, name)"),
        (marshal.dumps({(1, 2): 1}), "(file, line, name)"),
        (marshal.dumps({((1,), 2, 3): 1}), "(file, line, name)"),
        (marshal.dumps({F: work.__code__}), "type 'c'"),
        (marshal.dumps({F: [1]}), "type '['"),
        (marshal.dumps({F: {1}}), "type '<'"),
        (b"{)\x03r\x00\x00\x00\x00", "a reference points to"),
        (b"{\xa9\x03r\x00\x00\x00\x00", "a reference points to"),
        (b"{(\xff\xff\xff\x7f", "longer than the file"),
        (b"{(\x00\x00\x00\x80", "longer than the file"),
        (b"{" + b")\x01" * 100, "too deep"),
        (b"{)\x010", "missing"),
        (b"{)\x03NNN0", "missing"),
        (b"{)\x03NNNN0", "(file, line, name)"),
        (b"{l\x00\x00\x00\x7f", "too long"),
    ],
)
def test_file_without_statistics_is_rejected(data: bytes, says: str) -> None:
    rejection = rejection_of(data, named="pstats")
    assert rejection.reason is Reason.MALFORMED_PROFILE
    assert says in rejection.message


def test_marshal_references_cannot_bypass_the_size_limit() -> None:
    callers = {("a", number, "x"): 1 for number in range(1000)}
    data = marshal.dumps({("f", number, "f"): (1, 1, 0.0, 0.0, callers) for number in range(1000)})
    assert len(data) < 200_000
    assert rejection_of(data).reason is Reason.PROFILE_SIZE_LIMIT
