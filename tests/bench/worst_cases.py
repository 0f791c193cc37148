"""The most expensive requests within the limits that we know, for each route that parses a user's text or file."""

from __future__ import annotations

import gzip
import json
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import count
from urllib.parse import urlencode

from ingest.profiles.exports.formats import ExportFormat
from ingest.text.regex import MAX_TOTAL_COST, estimate_cost
from phlareweb.common.proto import profile_pb2
from tests.bench.size import sized
from tests.support.formats import datadog
from tests.support.formats.jfr import recording_writer as jfr
from tests.support.formats.otlp import metrics as otlp_metrics
from tests.support.formats.otlp.requests import Request as OtlpProfiles
from tests.support.writing.remote_write import field, series, snappy, varint

CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
SERIES = sized(1000, 5)
LEAVES, DEPTH = sized(30_000, 20), sized(500, 5)
STEPS = sized(11_000, 20)
#: How often a costly part of a text is repeated, as a share of the most that the limits allow.
SHARE = sized(1.0, 0.01)
_FORM, _JSON, _PROTOBUF = "application/x-www-form-urlencoded", "application/json", "application/x-protobuf"
_PROMETHEUS = "/prometheus/api/v1"


@dataclass(frozen=True, slots=True)
class Case:
    name: str
    url: str
    body: bytes | None = None  #: None for a GET
    content_type: str = _FORM
    copies: int = 1  #: requests that are sent at once
    encoding: str = "identity"


def stored_data(now_ms: int) -> Iterator[Case]:
    """Yield the pushes that store what the queries read."""
    for service, name_chars, leaves in (("deep", 12, LEAVES), ("long", sized(60_000, 100), sized(40, 2))):
        url = f"/api/v1/profiles?__name__=process_cpu&service_name={service}"
        yield Case(f"a profile with {service} stacks", url, _tree_profile(leaves, name_chars), _PROTOBUF)
    samples = [(now_ms - 240_000 * back, back / 7) for back in range(14, -1, -1)]
    written = b"".join(series({"__name__": "x", "pod": f"pod-{number}" * 8}, samples) for number in range(SERIES))
    yield Case("series", "/api/v1/push", snappy(written), _PROTOBUF, encoding="snappy")


def cases(now_ms: int) -> Iterator[Case]:
    patterns = _Patterns()
    yield from _promql_texts(patterns)
    yield from _promql_results(now_ms)
    yield from _selectors(patterns, now_ms)
    yield from _tools_and_pages(patterns)
    yield from _exports()
    yield from _configuration(patterns)
    yield from _files(patterns)
    yield from _agents_formats(now_ms)


class _Patterns:
    """Makes the patterns that take longest to compile for their cost. No two are equal, because RE2 has a cache."""

    def __init__(self) -> None:
        self._numbers = count()

    def one(self) -> str:
        return rf"{next(self._numbers)}\pL{{{_scaled(120)}}}"

    def whole_budget(self) -> list[str]:
        return [self.one() for _ in range(min(3, MAX_TOTAL_COST // estimate_cost(self.one())))]

    def selector(self) -> str:
        return "{" + ",".join(f"pod!~`{pattern}`" for pattern in self.whole_budget()) + ',pod!=""}'


def _scaled(most: int) -> int:
    return max(1, int(most * SHARE))


def _form(name: str, url: str, parameters: Mapping[str, object], copies: int = 1) -> Case:
    return Case(name, url, urlencode(parameters, doseq=True).encode(), copies=copies)


def _promql_texts(patterns: _Patterns) -> Iterator[Case]:
    labels = ",".join(f"a{number}" for number in range(_scaled(1000)))
    matchers = [rf"pod=~`{number}\w{{1,200}}`" for number in range(_scaled(250))]
    for route in ("query", "query_exemplars", "format_query", "parse_query"):
        yield _form("costly patterns", f"{_PROMETHEUS}/{route}", {"query": "x" + patterns.selector()})
    for name, query in {
        "64 matchers": "x{" + ",".join(matchers[:64]) + "}",
        "250 alternatives": "x{" + " or ".join(matchers) + "}",
        "250 terms": "x" + " + x" * _scaled(250),
        "long lists of labels": "x" + f" * ignoring ({labels}) x" * _scaled(50),
        "a long replacement": f'label_replace(x, "a", "{"$1" * _scaled(100_000)}", "pod", "(.*)")',
        "a long join": 'label_join(x, "a", ""' + ', "pod"' * _scaled(990) + ")",
    }.items():
        yield _form(name, f"{_PROMETHEUS}/query", {"query": query})


def _promql_results(now_ms: int) -> Iterator[Case]:
    window = f"sin(vector(time()))[{_scaled(4 * 24)}h:20ms]"
    yield _form("one window", f"{_PROMETHEUS}/query", {"query": f"quantile_over_time(0.5, {window})"})
    yield _form("raw samples", f"{_PROMETHEUS}/query", {"query": window})
    when = {"start": now_ms / 1000 - STEPS / 4, "end": now_ms / 1000, "step": 0.25}
    for name, query, copies in (
        ("one series", f"quantile_over_time(0.5, vector(time())[{_scaled(24)}h:10s])", 1),
        ("a series per value", f'count_over_time(count_values("v", vector(time()))[{_scaled(24)}h:1s])', 1),
        ("waiting operands", "sum(x" + " + (x" * 20 + ")" * 21, 1),
        ("sorted members", "quantile(0.5, x * time())", 1),
        ("a large result", "x / 3", 1),
        ("long numbers", "x * 1e300", 1),
        ("six large results", 'x{pod=~"pod-[1-3].*"} / 3', 6),
    ):
        yield _form(name, f"{_PROMETHEUS}/query_range", {"query": query, **when}, copies)


def _selectors(patterns: _Patterns, now_ms: int) -> Iterator[Case]:
    for route in ("series", "labels"):
        yield _form("costly patterns", f"{_PROMETHEUS}/{route}", {"match[]": patterns.selector()})
    many = [f'x{{pod=~"pod-{number}.*"}}' for number in range(_scaled(990))]
    yield _form("990 selectors", f"{_PROMETHEUS}/series", {"match[]": many})
    yield _form("costly patterns", f"{_PROMETHEUS}/cardinality/active_series", {"selector": patterns.selector()})
    read = b"".join(
        field(3, b"\x08\x03" + field(2, b"pod") + field(3, one.encode())) for one in patterns.whole_budget()
    )
    query = b"\x08" + varint(now_ms - 3_600_000) + b"\x10" + varint(now_ms) + read
    yield Case("costly patterns", f"{_PROMETHEUS}/read", snappy(field(1, query)), _PROTOBUF, encoding="snappy")
    for route in ("api/v1/flamegraph", "api/v1/series", "api/v1/timeline", "pyroscope/render"):
        parameters = {"query": CPU + patterns.selector(), "from": "now-1h", "until": "now"}
        yield Case("costly patterns", f"/{route}?{urlencode(parameters)}")
    message = {"start": now_ms - 3_600_000, "end": now_ms + 60_000, "profileTypeID": CPU}
    frames = {"frameFilter": {"excludeFunctionNameRegexes": patterns.whole_budget()}}
    for name, method, fields in (
        ("costly patterns", "SelectMergeStacktraces", {"labelSelector": patterns.selector()}),
        ("a costly frame filter", "SelectMergeStacktraces", {"labelSelector": "{}", "stackTraceSelector": frames}),
        ("deep stacks", "SelectMergeProfile", {"labelSelector": '{service_name="deep"}'}),
        ("10 000 selectors", "Series", {"matchers": [f'{{a=~"{number}.*"}}' for number in range(_scaled(10_000))]}),
    ):
        yield Case(name, f"/querier.v1.QuerierService/{method}", json.dumps(message | fields).encode(), _JSON)


def _tools_and_pages(patterns: _Patterns) -> Iterator[Case]:
    for tool in ("top_functions", "compare", "cost_per_call"):
        for name, service in (("costly patterns", "deep" + patterns.selector()), ("deep stacks", "deep")):
            call = {"name": tool, "arguments": {"service": service}}
            message = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": call}
            yield Case(f"{tool} of {name}", "/mcp", json.dumps(message).encode(), _JSON)
    for page in ("service", "report", "libraries"):
        for service in ("deep", "long"):
            yield Case(f"{service} stacks", f"/{page}?service={service}&from=now-1h")
    sides = {
        f"{side}_{name}": value
        for side in ("left", "right")
        for name, value in (("query", '{service_name="deep"}'), ("from", "now-1h"), ("until", "now+1m"))
    }
    yield Case("deep stacks", f"/report/diff?{urlencode({'profile_type': CPU, **sides})}")


def _exports() -> Iterator[Case]:
    for service in ("deep", "long"):
        parameters = {"query": f'{CPU}{{service_name="{service}"}}', "from": "now-1h", "until": "now+1m"}
        for chosen in ExportFormat:
            url = f"/api/v1/export?{urlencode({**parameters, 'format': chosen, 'max_nodes': 1 << 20})}"
            yield Case(f"{chosen} of {service} stacks", url)
            if (service, chosen) == ("deep", ExportFormat.COLLAPSED):
                yield Case(f"eight times {chosen}", url, copies=8)


def _configuration(patterns: _Patterns) -> Iterator[Case]:
    def rules(name: str, *fields: Mapping[str, object]) -> Case:
        group = {"name": "group", "interval": "1d", "rules": [{"alert": "A", "expr": "y", **one} for one in fields]}
        return Case(name, "/prometheus/config/v1/rules/worst", json.dumps(group).encode(), "application/yaml")

    yield rules("costly patterns", *({"expr": f"y{{a=~`{pattern}`}}"} for pattern in patterns.whole_budget()))
    yield rules("long expressions", *[{"expr": "y" + " + y" * 250}] * _scaled(200))
    yield rules("long templates", *[{"annotations": {"a": "{{ 1 | humanize }}" * 55}}] * _scaled(200))
    routes = [{"matchers": [f"pod=~{number}.*"]} for number in range(_scaled(4000))]
    config = {"route": {"receiver": "team", "routes": routes}, "receivers": [{"name": "team"}]}
    body = json.dumps({"alertmanager_config": json.dumps(config)}).encode()
    yield Case("many routes", "/api/v1/alerts", body, "application/yaml")


def _files(patterns: _Patterns) -> Iterator[Case]:
    folded = "".join(f"main;a{number % 300};b{number} 1\n" for number in range(_scaled(99_000))).encode()
    yield Case("distinct stacks", "/ingest?name=folded&format=folded", folded, "text/plain")
    for route in ("inspect", "upload?service_name=upload"):
        yield Case("distinct stacks", f"/api/v1/{route}", folded, "application/octet-stream")
        profile = gzip.compress(_tree_profile(2, 12, drop_frames=patterns.one()))
        yield Case("costly drop_frames", f"/api/v1/{route}", profile, "application/octet-stream")
    nested = b'{"$schema": "speedscope", "profiles": ' + b"[" * _scaled(4_000_000)
    yield Case("nested JSON", "/api/v1/inspect", nested, "application/octet-stream")


def _agents_formats(now_ms: int) -> Iterator[Case]:
    now_ns, now = now_ms * 10**6, datetime.fromtimestamp(now_ms / 1000, UTC).isoformat()
    files = [(f"{number}.pprof", _tree_profile(LEAVES, 12)) for number in range(4)]
    yield Case("deep stacks", "/profiling/v1/input", *datadog.form([datadog.event(start=now, end=now), *files]))

    request = OtlpProfiles()
    stack = request.stack(*(request.location(f"f{level}") for level in range(DEPTH)))
    for _ in range(_scaled(9_000)):  # the profiles share a dictionary, so each costs few bytes
        profile = request.profile(resource={"service.name": "otlp"}, time_ns=now_ns, duration_ns=10**10)
        profile.samples.add(stack_index=stack, values=[1])
    yield Case("profiles that share a deep stack", "/v1development/profiles", request.encoded(), _PROTOBUF)

    numbers = range(_scaled(490_000))
    points = [
        {"time_unix_nano": now_ns, "as_int": 1, "attributes": otlp_metrics.attributes({"a": number})}
        for number in numbers
    ]
    body = otlp_metrics.request({"name": "y", "gauge": {"data_points": points}})
    yield Case("distinct series", "/v1/metrics", body, _PROTOBUF)
    written = b"".join(series({"__name__": "z", "a": str(number)}, [(now_ms, 1.0)]) for number in numbers)
    yield Case("distinct series", "/api/v1/push", snappy(written), _PROTOBUF, encoding="snappy")

    stacks = [
        [("shop/Main", f"leaf{number}", 1), *(("shop/Main", f"f{level}", 1) for level in range(20))]
        for number in range(_scaled(20_000))
    ]
    events = [jfr.Event("jdk.ExecutionSample", number) for number in range(len(stacks))]
    chunk = jfr.write_chunk([*jfr.run_of("cpu", interval=10**7), *events], stacks)
    yield Case("distinct stacks in JFR", "/ingest?name=java&format=jfr", chunk, "application/octet-stream")


def _tree_profile(leaves: int, name_chars: int, drop_frames: str = "") -> bytes:
    """Return a pprof whose stacks share all but their last three frames, so that its tree is small."""
    functions = 120
    names = [f"f{number}".ljust(name_chars, "x") for number in range(functions)]
    profile = profile_pb2.Profile(string_table=["", "cpu", "nanoseconds", *names, drop_frames])
    profile.time_nanos, profile.duration_nanos, profile.period = time.time_ns(), 10**10, 10**7
    profile.drop_frames = len(profile.string_table) - 1 if drop_frames else 0
    profile.period_type.CopyFrom(profile.sample_type.add(type=1, unit=2))
    for number in range(1, functions + 1):
        profile.function.add(id=number, name=number + 2)
        profile.location.add(id=number).line.add(function_id=number)
    trunk = [1 + level % functions for level in range(DEPTH - 3)]
    for leaf in range(leaves):
        own = [1 + leaf // functions**power % functions for power in range(3)]
        profile.sample.add(location_id=own + trunk, value=[10**7])
    return profile.SerializeToString()
