"""``perf script`` output: samples and their frames with any choice of fields, and lines that are neither."""

import pytest

from ingest.profiles.formats.hints import ImportHints
from tests.support.formats.importing import imported, only, rejection_of
from tests.support.formats.reading import folded, frames_of, types_of

SAMPLE = """shop  4711 [002]    81.250000:     250000 cpu-clock:u:
\t    55d0a1c3 cart::total(int)+0x21 (/srv/shop)
\t    55d0a1d4 std::sort<int*> (inlined)
\t    7f1c0a10 [unknown] (/usr/lib/libc.so.6)
\t           0 [unknown] ([unknown])

"""
STACK = "shop;[unknown];[libc.so.6];std::sort<int*>;cart::total(int)"


def test_a_sample_counts_once_below_its_program() -> None:
    one = only(SAMPLE.encode() * 3)
    assert folded(one) == {STACK: 3}
    assert ("cart::total(int)", "/srv/shop", 0) in frames_of(one)
    assert ("std::sort<int*>", "", 0) in frames_of(one)


@pytest.mark.parametrize(
    "line",
    [
        "shop 4711/4712 81.25: cycles:",
        "            shop  4711 [002] 81.25: cpu-clock: ",
        "shop 0 81.250000123:          1 cpu_core/cycles/P: ",
        "shop 4711 [002] 81.25: sched:sched_switch: prev_comm=shop prev_pid=4711 ==> next_pid=0",
    ],
)
def test_lines_of_samples(line: str) -> None:
    assert folded(only(f"# captured on: today\n#\n{line}\n\t1f total+0x2 (/srv/shop)\n".encode())) == {"shop;total": 1}


def test_a_program_may_have_blanks_in_its_name() -> None:
    assert folded(only(b"V8 Worker 8 5.25: cycles: \n\t1f f (/a)\n")) == {"V8 Worker;f": 1}


def test_source_lines_between_frames_are_skipped() -> None:
    text = "shop 1 5.25: cycles: \n\t1f f+0x2 (/a)\n  cart.cpp:12\n\t2f g (/a)\n  a[2f]\n"
    assert folded(only(text.encode())) == {"shop;g;f": 1}


@pytest.mark.parametrize(
    ("events", "hints", "expected"),
    [
        (["cpu-clock", "page-faults"], ImportHints(), {"cpu-clock": "process_cpu", "page-faults": "page_faults"}),
        (
            ["cycles:u", "sched:sched_switch"],
            ImportHints(kind="wall"),
            {"cycles:u": "wall", "sched:sched_switch": "sched_sched_switch"},
        ),
        (["cycles", "cpu-clock:u"], ImportHints(), {"cycles": "cycles", "cpu-clock:u": "process_cpu"}),
        (
            ["cpu_core/cycles/P", "cpu_atom/cycles/P"],
            ImportHints(),
            {"cpu_core/cycles/P": "process_cpu", "cpu_atom/cycles/P": "process_cpu"},
        ),
        (["page-faults"], ImportHints(), {"": "page_faults"}),
        (["cpu/event=0xc0/u"], ImportHints(), {"": "cpu_event_0xc0_u"}),
        (["page-faults"], ImportHints(kind="cpu"), {"": "process_cpu"}),
    ],
)
def test_events_are_types_of_their_own_unless_they_are_processor_time(
    events: list[str], hints: ImportHints, expected: dict[str, str]
) -> None:
    text = "".join(f"shop 1 5.25: {event}: \n\t1f f{at} (/a)\n\n" for at, event in enumerate(events))

    profiles = imported(text.encode(), hints).profiles

    assert {dict(one.labels).get("event", ""): dict(one.labels)["__name__"] for one in profiles} == expected
    assert [folded(one) for one in profiles] == [{f"shop;f{at}": 1} for at in range(len(events))]


def test_sample_rate_applies_only_to_cpu_events() -> None:
    text = "shop 1 5.25: cycles: \n\t1f f (/a)\n\nshop 1 5.50: faults: \n\t1f g (/a)\n"
    cycles, faults = imported(text.encode(), ImportHints(sample_rate=100)).profiles
    assert (folded(cycles), folded(faults)) == ({"shop;f": 10_000_000}, {"shop;g": 1})


def test_sample_rate_converts_samples_to_cpu_time() -> None:
    one = only(SAMPLE.encode(), ImportHints(sample_rate=100))
    assert (types_of(one), folded(one)) == ([("cpu", "nanoseconds")], {STACK: 10_000_000})


def test_another_line_is_rejected_with_its_number() -> None:
    assert "line 3" in rejection_of(b"shop 1 5.25: cycles: \n\t1f f (/a)\nsomething else\n").message


@pytest.mark.timeout(20)
@pytest.mark.parametrize("unread", [b" (", b"\t "], ids=["brackets", "blanks"])
def test_long_invalid_frame_line_is_rejected_quickly(unread: bytes) -> None:
    line = b"1f f" + unread * 100_000 + b"x\n"
    assert "line 3" in rejection_of(b"shop 1 5.25: cycles: \n\t1f f (/a)\n" + line).message


def test_a_frame_without_a_function_is_one_of_its_binary() -> None:
    assert folded(only(b"shop 1 5.25: cycles: \n\t1f  (/lib/libc.so.6)\n\t2f g (/a)\n")) == {"shop;g;[libc.so.6]": 1}


def with_periods(event: str, *samples: tuple[str, int]) -> bytes:
    return "".join(
        f"shop 7 1.5: {period} {event}:\n\t1f {name}+0x2 (/srv/shop)\n\n" for name, period in samples
    ).encode()


@pytest.mark.parametrize(
    ("event", "name", "weighted"),
    [
        ("cycles:P", "process_cpu", ("cycles", "count")),
        ("page-faults", "page_faults", ("page_faults", "count")),
        ("task-clock", "process_cpu", ("cpu", "nanoseconds")),
    ],
)
def test_samples_are_weighted_by_periods_that_differ(event: str, name: str, weighted: tuple[str, str]) -> None:
    first = imported(with_periods(event, ("wake", 10), ("wake", 20), ("total", 9_000))).profiles[0]
    assert (dict(first.labels)["__name__"], types_of(first)) == (name, [weighted])
    assert folded(first) == {"shop;wake": 30, "shop;total": 9_000}
    assert "perf report" in first.notes[0]


def test_a_sample_rate_gives_time_beside_the_weighted_events() -> None:
    _, timed = imported(with_periods("cycles", ("wake", 10), ("total", 90)), ImportHints(sample_rate=100)).profiles
    assert (types_of(timed), folded(timed).total()) == ([("cpu", "nanoseconds")], 20_000_000)


@pytest.mark.parametrize("program", ["shop", "dd", "Web Content"])
def test_without_call_graphs_the_function_is_on_the_line_of_the_sample(program: str) -> None:
    ends = ["55d0 total+0x21 (/srv/shop)"] * 2 + ["7f1c malloc+0x4 (/lib/libc.so.6)", "7f20 [unknown] (/lib/libm.so)"]
    data = "".join(f"{program:>16}  4711 81.01:   10000 cpu-clock:      {end}\n" for end in ends)
    assert folded(only(data.encode())) == {f"{program};total": 2, f"{program};malloc": 1, f"{program};[libm.so]": 1}
