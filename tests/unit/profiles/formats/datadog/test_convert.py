"""The sample types of Datadog's profilers become those that other agents send, with equal totals."""

import gzip
import re
from collections import Counter

import pyarrow as pa
import pytest

from ingest.api.http.form import read_parts
from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.datadog.convert import convert_upload
from ingest.profiles.formats.unpack import unpack
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason, Rejection
from phlareweb.common.proto import profile_pb2
from tests.support.formats.datadog import RECORDED, TYPES, Part, event, recorded
from tests.support.formats.reading import folded, profile_of, types_of
from tests.support.profiles.pprof_model import NOW_NS, Profile, Sample

LIMITS = Limits()
STACK = (("main", "a.py", 1), ("work", "a.py", 2))


def converted(*parts: Part, limits: Limits = LIMITS) -> list[ConvertedProfile]:
    result = convert_upload(parts, NOW_NS, limits)
    assert not isinstance(result, Rejection), result
    return result


def parts_of(name: str) -> list[Part]:
    parts = read_parts(*recorded(name), 99)
    assert not isinstance(parts, Rejection), parts
    return [(part.name, part.content) for part in parts]


def totals_of(profiles: list[ConvertedProfile]) -> Counter[str]:
    """Return the sum of each profile type."""
    totals: Counter[str] = Counter()
    for one in profiles:
        message = profile_of(one)
        texts, period = message.string_table, message.period_type
        for column, (kind, unit) in enumerate(types_of(one)):
            name = f"{dict(one.labels)['__name__']}:{kind}:{unit}:{texts[period.type]}:{texts[period.unit]}"
            totals[name] += sum(sample.value[column] for sample in message.sample)
    return totals


@pytest.mark.parametrize("name", RECORDED)
def test_each_type_has_the_total_that_was_sent(name: str) -> None:
    parts = parts_of(name)
    expected: Counter[str] = Counter()
    for file, content in parts:
        if file not in TYPES[name]:
            continue
        sent = profile_pb2.Profile.FromString(unpack(content, LIMITS))
        for column, kind in enumerate(sent.sample_type):
            total = sum(sample.value[column] for sample in sent.sample)
            if sent.string_table[kind.type].startswith("lock-"):
                total = round(total * 100 / float(re.findall(rb"_CAP([0-9.]+)", dict(parts)["event"])[0]))
            if total:
                expected[TYPES[name][file][sent.string_table[kind.type]]] += total

    assert {kind: total for kind, total in totals_of(converted(*parts)).items() if total} == expected


@pytest.mark.parametrize("name", RECORDED)
def test_the_series_has_the_tags_of_the_user_and_none_of_the_process(name: str) -> None:
    labels = {key: value for one in converted(*parts_of(name)) for key, value in one.labels if key != "__name__"}

    assert len(labels.pop("__session_id__")) == 16
    host = {"host": "vm"} if name == "go" else {}
    assert labels == {
        "service_name": "checkout", "env": "staging", "version": "1.2.3", "region": "eu-west", **host
    }  # fmt: skip


def test_a_tag_that_node_has_no_value_for_is_no_label() -> None:
    [one] = converted(event("service:shop,version:undefined"), ("p.pprof", a_file(())))
    assert dict(one.labels) == {"__name__": "process_cpu", "service_name": "shop"}


def a_file(labels: tuple[tuple[str, str | int], ...], value: int = 5, kind: str = "cpu-time") -> bytes:
    return Profile([Sample(STACK, (value,), labels)], types=((kind, "nanoseconds"),)).encode()


@pytest.mark.parametrize(
    ("labels", "event_fields", "expected"),
    [
        pytest.param((("thread name", "main"),), {}, {"thread": "main"}, id="a thread"),
        pytest.param((("task name", "poll"),), {}, {"task": "poll"}, id="a task"),
        pytest.param((("thread name", "pool-3_17"),), {}, {"thread": "pool-___"}, id="numbered ones are one"),
        pytest.param((("thread name", "140204416419520"),), {}, {}, id="a number is no name"),
        pytest.param((("trace endpoint", "GET /a"),), {}, {"endpoint": "GET /a"}, id="an endpoint"),
        pytest.param((("span id", "255"),), {}, {"span_id": "00000000000000ff"}, id="a span"),
        pytest.param((("thread id", 7), ("span id", 255)), {}, {"span_id": "00000000000000ff"}, id="a numeric span"),
        pytest.param((("span id", -2),), {}, {"span_id": "fffffffffffffffe"}, id="a span above 63 bits"),
        pytest.param((("span id", "x"),), {}, {}, id="no span"),
        pytest.param((("local root span id", "255"),), {"family": "go"}, {}, id="the root of spans"),
        pytest.param((("customer", "a"),), {}, {}, id="what the profiler adds"),
        pytest.param((("customer", "a"),), {"custom_attributes": ["customer"]}, {"customer": "a"}, id="the program's"),
        pytest.param((("route", "/a"),), {"family": "go"}, {"route": "/a"}, id="Go has only the program's"),
        pytest.param((("end_timestamp_ns", 7),), {"family": "go"}, {}, id="a time"),
    ],
)
def test_labels_of_samples(
    labels: tuple[tuple[str, str | int], ...], event_fields: dict[str, object], expected: dict[str, str]
) -> None:
    [one] = converted(event(**event_fields), ("p.pprof", a_file(labels)))  # type: ignore[arg-type]

    message = profile_of(one)
    [sample] = message.sample
    text = message.string_table
    assert {text[label.key]: text[label.str] for label in sample.label} == expected


def test_equal_stacks_are_one_sample_whatever_their_times() -> None:
    samples = [Sample(STACK, (value, 0), (("end_timestamp_ns", value),)) for value in range(1, 1001)]
    file = Profile(samples, types=(("cpu-time", "nanoseconds"), ("wall-time", "nanoseconds"))).encode()

    [one] = converted(event(), ("p.pprof", file))

    assert len(profile_of(one).sample) == 1
    assert folded(one) == {"main;work": 500_500}


def lz4(data: bytes) -> bytes:
    return compressed(data, "lz4")


def zstd(data: bytes) -> bytes:
    return compressed(data, "zstd")


def compressed(data: bytes, codec: str) -> bytes:
    sink = pa.BufferOutputStream()
    with pa.CompressedOutputStream(sink, codec) as stream:
        stream.write(data)
    content: bytes = sink.getvalue().to_pybytes()
    return content


@pytest.mark.parametrize("pack", [bytes, gzip.compress, zstd, lz4], ids=["plain", "gzip", "zstd", "lz4"])
def test_files_may_be_compressed(pack: type[bytes]) -> None:
    [one] = converted(event(), ("p.pprof", pack(a_file(()))))
    assert folded(one) == {"main;work": 5}


OLD_GO = [
    ("version", b"3"), ("family", b"go"), ("start", b"2026-01-02T03:04:05Z"), ("end", b"2026-01-02T03:05:05Z"),
    ("tags[]", b"service:shop"), ("tags[]", b"env:prod"), ("data[cpu.pprof]", a_file((("route", "/a"),), kind="cpu")),
    ("data[metrics.json]", b"[]"),
]  # fmt: skip
OLD_NODE = [
    ("recording-start", b"2026-01-02T03:04:05Z"), ("recording-end", b"2026-01-02T03:05:05Z"), ("runtime", b"nodejs"),
    ("tags[]", b"service:shop"), ("tags[]", b"env:prod"), ("types[0]", b"cpu"), ("data[0]", a_file((), kind="cpu")),
]  # fmt: skip


@pytest.mark.parametrize("parts", [OLD_GO, OLD_NODE], ids=["go", "node"])
def test_older_clients_send_fields_in_place_of_the_event(parts: list[Part]) -> None:
    [one] = converted(*parts)

    assert dict(one.labels) == {"__name__": "process_cpu", "service_name": "shop", "env": "prod"}
    assert folded(one) == {"main;work": 5}


@pytest.mark.parametrize(
    ("parts", "limits", "reason"),
    [
        pytest.param([event()], LIMITS, Reason.NO_PROFILES, id="no file"),
        pytest.param([event(), ("metrics.json", b"{}")], LIMITS, Reason.NO_PROFILES, id="no profile"),
        pytest.param([("event", b"{"), ("p", a_file(()))], LIMITS, Reason.MALFORMED_PROFILE, id="a damaged event"),
        pytest.param([event(start="soon"), ("p", a_file(()))], LIMITS, Reason.BAD_REQUEST, id="no time"),
        pytest.param([event(), ("p.pprof", b"\xff\xff")], LIMITS, Reason.MALFORMED_PROFILE, id="no pprof"),
        pytest.param([event(), ("p.pprof", zstd(bytes(99))[:-3])], LIMITS, Reason.MALFORMED_PROFILE, id="cut zstd"),
        pytest.param([event(), ("p.pprof", gzip.compress(b"a")[:-3])], LIMITS, Reason.BAD_GZIP, id="cut gzip"),
        pytest.param(
            [event(), ("p.pprof", zstd(bytes(101)))],
            Limits(max_profile_size_bytes=100),
            Reason.PROFILE_SIZE_LIMIT,
            id="too large",
        ),
        pytest.param(
            [event(), ("p.pprof", Profile([Sample(STACK, (1 << 62,), (("a", n),)) for n in range(3)]).encode())],
            LIMITS,
            Reason.MALFORMED_PROFILE,
            id="sums beyond 64 bits",
        ),
    ],
)
def test_unreadable_upload_is_rejected(parts: list[Part], limits: Limits, reason: Reason) -> None:
    result = convert_upload(parts, NOW_NS, limits)
    assert isinstance(result, Rejection)
    assert result.reason is reason


def test_a_program_that_did_nothing_sends_an_empty_profile() -> None:
    file = Profile([], types=(("cpu-time", "nanoseconds"), ("heap-space", "bytes"))).encode()
    [one] = converted(event(), ("p.pprof", file))
    assert dict(one.labels)["__name__"] == "process_cpu"
    assert not profile_of(one).sample


def test_endpoint_counts_become_a_calls_profile_with_the_time_of_the_cpu_profile() -> None:
    file = "profile.pprof", Profile([Sample(STACK, (5,))], types=(("cpu-time", "nanoseconds"),)).encode()
    profiles = converted(event(endpoint_counts={"GET /cart": 7, "GET /": 2, "unused": 0}), file)

    assert totals_of(profiles)["calls:calls:count::"] == 9
    cpu, calls = map(profile_of, profiles)
    assert (calls.time_nanos, calls.duration_nanos) == (cpu.time_nanos, cpu.duration_nanos)
    texts = calls.string_table
    counts = {(texts[label.key], texts[label.str]): one.value[0] for one in calls.sample for label in one.label}
    assert counts == {("endpoint", "GET /cart"): 7, ("endpoint", "GET /"): 2}


@pytest.mark.parametrize(
    ("config", "factor"),
    [("lock_exp_dd_CAP1.0_MAXF64", 100), ("exp_dd_CAP2.5", 40), ("exp_dd_CAP100.0", 1), ("exp_dd_CAP0.0", 1), ("", 1)],
)
def test_lock_values_are_scaled_by_the_share_that_was_recorded(config: str, factor: int) -> None:
    types = (("cpu-time", "nanoseconds"), ("lock-acquire", "count"), ("lock-release-hold", "nanoseconds"))
    file = ("auto.pprof", Profile([Sample(STACK, (3, 5, 7))], types).encode())
    totals = totals_of(converted(event(f"service:shop,profiler_config:{config}"), file))
    assert sorted(totals.values()) == [3, 5 * factor, 7 * factor]
