"""Properties of the path from the bytes of an event log to profiles."""

from __future__ import annotations

import argparse
import marshal
import mmap
import os
import tempfile
from collections import Counter
from itertools import pairwise
from operator import add
from pathlib import Path
from random import Random
from types import CodeType

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from phlareweb.agent import schemas
from phlareweb.agent.decoding import events
from phlareweb.agent.decoding.aggregator import MAX_WAITING_INTERVALS, EventAggregator
from phlareweb.agent.decoding.budget import StackBudget
from phlareweb.agent.decoding.line_tables import line_at
from phlareweb.agent.decoding.ring import HEADER_SIZE, CallSlot, RingReader
from phlareweb.agent.delivery.event_log import EventLog
from phlareweb.agent.delivery.pprof import encode_pprof
from phlareweb.agent.delivery.profiles import ProcessProfile
from phlareweb.agent.delivery.protocol import SamplingSettings
from tests.support.profiles.event_bytes import event, function, stack

MS = 10**6
SETTINGS = SamplingSettings(10 * MS, 100 * MS, has_memory=True)
ROUTES = {1: "[no route]", 2: "/cart", 3: "/search"}
FUNCTIONS = {1: "view", 2: "größe", 3: "listen_for_disconnect"}
quick = settings(max_examples=50, derandomize=True, deadline=None)
seeds = st.integers(0, 2**32).map(Random)


PREAMBLE = [
    event(events.INTERVAL, value=1),
    *[function(*item) for item in FUNCTIONS.items()],
    *[event(events.DEFINITION, marshal.dumps((("route", name),)), reference=key) for key, name in ROUTES.items()],
    event(events.SITE, stack(1), reference=1),
]


def random_log(rng: Random) -> tuple[list[bytes], Counter[tuple[str, str]], int]:
    """Return the events of interleaved calls that are named at their end, their true totals, and the CPU time."""
    timed: list[tuple[float, bytes]] = [
        (second, event(events.INTERVAL, value=second * 10**9)) for second in range(1, 12)
    ]
    true: Counter[tuple[str, str]] = Counter()
    cpu_ns = 0
    for call in range(1, rng.randint(2, 25)):
        start, seconds, route = rng.uniform(0, 7), 3 * rng.random() ** 4, rng.choice([2, 3])
        for _ in range(rng.randrange(8)):
            kind = rng.choice([events.CPU, events.WALL, events.TASK, events.QUERY, events.METER, events.CPU_TIME])
            amount = rng.randint(1, 50 * MS)
            payload = stack(*rng.choices([1, 2, 3], k=rng.randrange(4))) if kind >= events.CPU else b""
            fields = {"thread": rng.randint(1, 3), "call": call, "call_labels": 1, "value": amount}
            fields |= {"reference": 1} if kind == events.QUERY else {"weight": amount, "reference": rng.randrange(25)}
            timed.append((start + seconds * rng.random(), event(kind, payload, **fields)))
            true["sql", ROUTES[route]] += kind == events.QUERY
            cpu_ns += amount * (kind in (events.METER, events.CPU_TIME))
        failure, duration_ns = rng.choice([b"", marshal.dumps((("KeyError", "", 0),))]), int(seconds * 1e9)
        end = event(events.CALL, failure, thread=1, call=call, call_labels=route, value=duration_ns, weight=MS)
        timed.append((start + seconds, end))
        cpu_ns += MS
        totals = {"calls": 1, "call_durations": 1, "call_failures": int(bool(failure)), "wall": duration_ns}
        true.update({(name, ROUTES[route]): value for name, value in totals.items()})
    return PREAMBLE + [data for _, data in sorted(timed, key=lambda item: item[0])], +true, cpu_ns


def profiles_of(*parts: bytes) -> list[ProcessProfile]:
    """Feed the parts, with an upload after each."""
    aggregator, profiles = EventAggregator(SETTINGS, Random(1).randbytes, StackBudget(10)), []
    for part in parts:
        aggregator.feed(part)
        profiles += aggregator.drain()
    aggregator.finish(100 * 10**9)
    return profiles + aggregator.drain()


def by_route(profiles: list[ProcessProfile], *names: str) -> Counter[tuple[str, str]]:
    totals: Counter[tuple[str, str]] = Counter()
    for profile in profiles:
        for (_, labels), values in profile.samples.items():
            name = profile.schema.name.removesuffix("_residual")
            totals[name, dict(labels).get("route", "")] += values[0] * (name in names)
    return +totals


def test_an_upload_has_the_cpu_time_of_its_calls_even_without_a_sample() -> None:
    """Each of many workers serves a route rarely, so time that waited for the next sample would be missing."""
    aggregator, uploads = EventAggregator(SETTINGS, Random(1).randbytes, StackBudget(10)), []
    aggregator.feed(b"".join(PREAMBLE))
    for second in (1, 2, 3):
        call = event(events.CALL, thread=1, call=second, call_labels=2, value=5 * MS, weight=second * MS)
        aggregator.feed(call + event(events.INTERVAL, value=second * 10**9))
        uploads.append(by_route(aggregator.drain(), "process_cpu"))
    aggregator.finish(100 * 10**9)

    assert uploads == [{("process_cpu", "/cart"): second * MS} for second in (1, 2, 3)]
    assert by_route(aggregator.drain(), "process_cpu") == {}, "the server takes time without calls for a gap in counts"


@quick
@given(seeds)
def test_totals_are_exact_and_have_the_final_route_wherever_uploads_fall(rng: Random) -> None:
    log, true, cpu_ns = random_log(rng)
    cuts = [0, *sorted(rng.sample(range(len(log)), 5)), len(log)]

    profiles = profiles_of(*[b"".join(log[start:end]) for start, end in pairwise(cuts)])

    assert by_route(profiles, "calls", "call_durations", "call_failures", "sql", "wall") == true
    assert by_route(profiles, "process_cpu").total() == cpu_ns
    uploaded = [one for one in profiles if one.schema not in schemas.NEVER_UPLOADED]
    assert all(value >= 0 for one in uploaded for values in one.samples.values() for value in values)


@quick
@given(seeds)
def test_a_log_that_ends_anywhere_counts_all_its_calls_and_queries(rng: Random) -> None:
    log = random_log(rng)[0]
    del log[rng.randrange(len(log)) :]

    profiles = profiles_of(b"".join(log))

    for name, kind in (("calls", events.CALL), ("sql", events.QUERY)):
        assert by_route(profiles, name).total() == sum(data[0] == kind for data in log)


@quick
@given(st.text(min_size=1))
def test_any_function_name_is_preserved_until_its_id_is_reused(name: str) -> None:
    decoder, sample = events.EventDecoder(), event(events.CPU, stack(1))

    decoder.decode(function(1, name) + sample + event(events.RESET) + function(1, "other") + sample)

    assert [one.stack for one in decoder.current.events] == [((name, "app.py", 1),), (("other", "app.py", 1),)]


def test_a_long_call_is_reported_while_it_runs_and_counted_once() -> None:
    sample = event(events.WALL, stack(1), thread=1, call=1, call_labels=2, value=1000 * MS, weight=1)
    running = b"".join(PREAMBLE + [sample + event(events.INTERVAL, value=n * 10**9) for n in range(1, 21)])
    profiles = profiles_of(running, event(events.CALL, call=1, call_labels=2, value=20_050 * MS))

    assert by_route(profiles[:1], "wall")["wall", "/cart"] >= (20 - MAX_WAITING_INTERVALS) * 1000 * MS
    assert by_route(profiles, "wall") == {("wall", "/cart"): 20_050 * MS}


def test_a_thread_that_outlives_its_call_is_no_longer_charged_to_it() -> None:
    sample = event(events.WALL, stack(1), thread=1, call=1, call_labels=2, value=5)
    end, again = event(events.CALL, call=1, call_labels=2, value=7), event(events.WALL_AGAIN, thread=1, value=100)

    profiles = profiles_of(*PREAMBLE, sample, end, again)

    assert by_route(profiles, "wall") == {("wall", "/cart"): 7, ("wall", ""): 100}


def test_tasks_that_only_accompany_a_request_get_none_of_its_time() -> None:
    tasks = [event(events.TASK, stack(leaf), call=1, value=50, detail=leaf == 2) for leaf in FUNCTIONS]

    profiles = profiles_of(*PREAMBLE, *tasks, event(events.CALL, call=1, call_labels=2, value=60))

    [wall] = [one.samples for one in profiles if one.schema.name == "wall"]
    assert {frames[0][0]: values[0] for (frames, _), values in wall.items()} == {"view": 50}


@quick
@given(seeds)
def test_a_damaged_header_gives_a_notice_or_valid_profiles(rng: Random) -> None:
    log, notices = [bytearray(data) for data in random_log(rng)[0]], []
    for data in rng.sample(log, 3):
        data[rng.randrange(events.HEADER.size)] = rng.randrange(256)
    with tempfile.TemporaryFile() as file:
        file.write(sum(map(len, log)).to_bytes(HEADER_SIZE, "little") + b"".join(log))
        file.flush()
        profiles = EventLog(os.dup(file.fileno()), SETTINGS, notices.append, StackBudget(10)).drain_last(10)

    assert [encode_pprof(one) for one in profiles] or notices


def test_an_incomplete_event_is_rejected() -> None:
    with pytest.raises(ValueError, match="damaged"):
        events.EventDecoder().decode(event(events.TEXT, b"long enough")[:-8])


@quick
@given(st.lists(st.integers(0, 3 * mmap.PAGESIZE), max_size=12), seeds)
def test_the_ring_returns_what_was_written_across_its_end(sizes: list[int], rng: Random) -> None:
    capacity, written = 4 * mmap.PAGESIZE, 0
    with tempfile.TemporaryFile() as file:
        file.truncate(HEADER_SIZE + capacity)
        ring = RingReader(descriptor := file.fileno())
        for data in map(rng.randbytes, sizes):
            start, written = written % capacity, written + len(data)
            os.pwrite(descriptor, data[: capacity - start], HEADER_SIZE + start)
            os.pwrite(descriptor, data[capacity - start :], HEADER_SIZE)
            os.pwrite(descriptor, written.to_bytes(8, "little"), 0)
            assert ring.read() == data


def test_lines_agree_with_the_interpreter() -> None:
    codes = [compile(Path(argparse.__file__).read_bytes(), "argparse.py", "exec")]
    for code in codes:
        codes += [constant for constant in code.co_consts if isinstance(constant, CodeType)]
        expected = {start: line for start, _, line in code.co_lines() if line}
        assert {start: line_at(code.co_linetable, code.co_firstlineno, start) for start in expected} == expected


@quick
@given(st.binary(), st.integers(0, 1000))
def test_any_bytes_give_a_positive_line(table: bytes, offset: int) -> None:
    assert line_at(table, 1, offset) > 0


def long_call(call: int, seconds: int) -> bytes:
    """Return the events of a call to /cart that uses 0.1 s of CPU time and makes a query in each second."""
    fields = {"thread": 1, "call": call, "call_labels": 2}
    second = event(events.WALL, stack(2, 1), value=1000 * MS, weight=1, **fields)
    second += event(events.CPU, stack(2, 1), weight=10 * MS, reference=call, **fields)
    second += event(events.METER, weight=100 * MS, **fields) + event(events.QUERY, value=MS, reference=1, **fields)
    return b"".join([second + event(events.INTERVAL, value=n * 10**9) for n in range(1, seconds + 1)])


def finished_costs(profiles: list[ProcessProfile]) -> list[int]:
    """Return the wall time, CPU time and queries from which the server computes means."""
    costs = [0, 0, 0]
    for profile in profiles:
        for (_, labels), values in profile.samples.items():
            if profile.schema == schemas.CALL_BACKLOG:
                costs = list(map(add, costs, values))
            elif profile.schema.name in (names := ["wall", "process_cpu", "sql"]) and "call_state" not in dict(labels):
                costs[names.index(profile.schema.name)] += values[0]
    return costs


def test_the_work_of_a_call_enters_the_means_when_it_ends_and_not_before() -> None:
    aggregator = EventAggregator(SETTINGS, Random(1).randbytes, StackBudget(10))
    aggregator.feed(b"".join(PREAMBLE) + long_call(1, 20))
    while_running = aggregator.drain()
    aggregator.feed(event(events.CALL, thread=1, call=1, call_labels=2, value=20_000 * MS))
    aggregator.finish(100 * 10**9)

    assert by_route(while_running, "process_cpu", "sql") == {("process_cpu", "/cart"): 2000 * MS, ("sql", "/cart"): 20}
    assert finished_costs(while_running) == [0, 0, 0]
    assert finished_costs(aggregator.drain()) == [20_000 * MS, 2000 * MS, 20]


def test_calls_that_are_cut_off_count_with_their_age_and_the_stack_of_the_innermost() -> None:
    aggregator = EventAggregator(SETTINGS, Random(1).randbytes, StackBudget(10))
    aggregator.feed(b"".join(PREAMBLE) + long_call(2, 20))
    slots = [CallSlot(1, 3, 0, 0, 0, 0), CallSlot(2, 2, 0, 1, 10**9, 0), CallSlot(3, 0, 0, 0, 0, 0)]

    running = aggregator.running_calls(slots)
    aggregator.finish(21 * 10**9, slots, {call: running[call].stack for call in running})
    profiles = aggregator.drain()

    assert [call.stack[0][0] for call in running.values()] == [FUNCTIONS[2]] * 2
    [failures] = [profile.samples for profile in profiles if profile.schema == schemas.CALL_FAILURES]
    assert sorted(failures.values()) == [[1, 20 * 10**9], [1, 21 * 10**9]]
    assert by_route(profiles, "wall") == {("wall", "/cart"): 20 * 10**9, ("wall", "/search"): 10**9}


def test_a_fork_reports_its_work_for_the_call_that_its_parent_counts() -> None:
    assert finished_costs(profiles_of(b"".join(PREAMBLE) + long_call(1, 20))) == [20_000 * MS, 2000 * MS, 20]
