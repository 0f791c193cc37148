"""Files of any known format are stored by one endpoint and rendered by another."""

import dataclasses
import gzip
import json
import marshal
from pathlib import Path

import pytest
import redis
from django.conf import settings as current
from redis.backoff import NoBackoff
from redis.retry import Retry

from ingest.adapters.write_path.upload_times import RedisUploadTimes
from ingest.distributor.types import ItemResult, Outcome
from ingest.profiles.formats.speedscope import SCHEMA
from ingest.profiles.limits import DEFAULT_LIMITS
from ingest.profiles.reasons import Reason
from phlareweb.common.proto import profile_pb2
from tests.support.formats.importing import recording
from tests.support.formats.jfr.recording_writer import Event, write_chunk
from tests.support.profiles.pprof import STACKS, pprof
from tests.support.profiles.pprof_model import Profile, Sample
from tests.support.singletons import override
from tests.support.site.api_site import Site
from tests.support.site.ingest_requests import BOUNDARY, FORM, form


@pytest.mark.parametrize(
    ("body", "content_type"),
    [
        (b"a;b 3\n", "application/x-www-form-urlencoded"),
        (gzip.compress(b"a;b 3\n"), "application/octet-stream"),
        (form(("file", b"a;b 3\n")), FORM),
        (form(("anything", b"a;b 3\n")), FORM),
        (form(("other", b"x"), ("file", b"a;b 3\n")), FORM),
    ],
)
def test_a_file_is_stored_however_it_is_sent(site: Site, body: bytes, content_type: str) -> None:
    address = "api/v1/upload?service_name=web&region=eu&type=wall&sample_rate=100"
    response = site.post(address, body, content_type)
    assert response.status_code == 200, response.content
    reply = response.json()
    assert (reply["format"], reply["empty"], len(reply["stored"])) == ("collapsed", False, 1)
    [(_, [series])] = site.distributor.pushes
    assert dict(series.labels) == {"__name__": "wall", "service_name": "web", "region": "eu"}
    [row] = site.distributor.rows
    assert row.stacks == {("a", "b"): 30_000_000}


def test_inspect_and_upload_report_dropped_jfr_events(site: Site) -> None:
    events = [Event("jdk.ExecutionSample"), Event("test.NotRead"), Event("test.NotRead")]
    data = write_chunk(events, [(("Billing", "sum", 12),)])
    for address in ("api/v1/inspect", "api/v1/upload?service_name=web&time=now"):
        response = site.post(address, data, "application/octet-stream")
        assert response.status_code == 200, response.content
        assert response.json()["dropped"] == {"test.NotRead": 2}


@pytest.mark.parametrize(
    ("first", "second", "is_repeat"),
    [
        (("", ""), ("", ""), False),
        (("", "k1"), ("", "k1"), True),
        (("a=1&b=2", "k1"), ("b=2&a=1", "k1"), True),
        (("time=now", "k1"), ("time=now", "k1"), True),
        (("time=5m ago", "k1"), ("time=5m ago", "k1"), True),
        (("time=now", ""), ("time=now", ""), False),
        (("", "k1"), ("", "k2"), False),
        (("service_name=a", "k1"), ("service_name=b", "k1"), False),
    ],
)
def test_an_upload_is_idempotent_for_the_same_parameters_and_idempotency_key(
    site: Site, first: tuple[str, str], second: tuple[str, str], is_repeat: bool
) -> None:
    for query, key in (first, second):
        site.post(f"api/v1/upload?{query}", b"a;b 3\n", "", **{"Idempotency-Key": key})
    one, other = (row.raw for row in site.distributor.rows)
    assert (one == other) == is_repeat


@pytest.mark.parametrize("address", ["api/v1/upload?", "api/v1/profiles?", "ingest?format=pprof&"])
def test_without_a_timestamp_only_a_retry_has_the_time_of_an_earlier_request(site: Site, address: str) -> None:
    body = Profile([Sample((("main", "a.go", 1),), (2,))], time_ns=0).encode()
    for key in ("k1", "k1", "k2", "", ""):
        assert site.post(f"{address}name=web", body, "", **{"Idempotency-Key": key}).status_code == 200
    times = [profile_pb2.Profile.FromString(row.raw).time_nanos for row in site.distributor.rows]
    assert [times.index(time_ns) for time_ns in times] == [0, 0, 2, 3, 4]


@pytest.mark.parametrize("address", ["api/v1/upload?service_name=web&type={}", "ingest?name=web.{}"])
@pytest.mark.parametrize(
    ("kind", "units", "value"),
    [
        ("cpu", "bytes", None),
        ("cpu", "objects", None),
        ("cpu", "lock_nanoseconds", None),
        ("alloc_objects", "bytes", None),
        ("alloc_space", "seconds", None),
        ("alloc_space", "bytes", 4096),
        ("alloc_objects", "objects", 4096),
        ("lock_duration", "lock_nanoseconds", 4096),
        ("wall", "microseconds", 4_096_000),
    ],
)
def test_a_stated_unit_is_used_or_rejected(site: Site, address: str, kind: str, units: str, value: int | None) -> None:
    response = site.post(f"{address.format(kind)}&units={units}", b"a;b 4096\n", "")
    assert [row.stacks for row in site.distributor.rows] == ([{("a", "b"): value}] if value else [])
    assert value or f"The values are in {units}" in response.content.decode()


YAPPI = marshal.dumps({("shop.py", 1, "main"): (1, 1, 0.5, 0.5, {})})
UNITLESS = json.dumps(
    {
        "$schema": SCHEMA,
        "shared": {"frames": [{"name": "main"}]},
        "profiles": [{"type": "sampled", "unit": "none", "name": "shop", "samples": [[0]], "weights": [5]}],
    }
).encode()


@pytest.mark.parametrize("body", [YAPPI, UNITLESS], ids=["yappi", "speedscope"])
def test_a_file_that_does_not_say_what_it_measures_is_viewed_but_stored_only_with_a_type(
    site: Site, body: bytes
) -> None:
    assert site.post("api/v1/inspect", body, "").status_code == 200
    assert "ive the type" in site.post("api/v1/upload", body, "").json()["message"]
    assert site.distributor.rows == []
    assert site.post("api/v1/upload?type=cpu", body, "").status_code == 200


@pytest.mark.parametrize("ending", ["200 512", '200 512 "-" "Mozilla/5.0 (X11; Linux x86_64)" 1830'])
def test_an_access_log_is_not_taken_for_stacks(site: Site, ending: str) -> None:
    log = f'10.0.0.1 - - [05/Jan/2027:10:00:00 +0000] "GET /cart HTTP/1.1" {ending}\n'.encode() * 2
    assert "none has a stack" in site.post("api/v1/upload", log, "").json()["message"]
    assert site.post("api/v1/upload?format=collapsed", log, "").status_code == 200


def test_an_upload_warns_when_a_repeat_cannot_be_recognised(site: Site, tmp_path: Path) -> None:
    unavailable = RedisUploadTimes(redis.Redis(unix_socket_path=str(tmp_path / "none"), retry=Retry(NoBackoff(), 0)))
    with override(upload_times=unavailable):
        response = site.post("api/v1/upload", b"a;b 3\n", "", **{"Idempotency-Key": "k1"})
    assert len(site.distributor.rows) == 1
    assert "may store the file again" in response.json()["notes"][0]


@pytest.mark.parametrize(("address", "delays"), [("upload", [70_000, 70]), ("profiles", [70, 70_000])])
def test_both_endpoints_reject_cumulative_counters_and_convert_units(
    site: Site, address: str, delays: list[int]
) -> None:
    types = (("contentions", "count"), ("delay", "microseconds"))
    body = Profile([Sample((("lock", "a.go", 1),), (2, 70))], types, duration_ns=0).encode()
    rejection = site.post(f"api/v1/{address}?service_name=web", body, "")
    assert (rejection.status_code, site.distributor.rows) == (400, [])
    assert "since the process started" in rejection.json()["message"]
    site.post(f"api/v1/{address}?service_name=web&__delta__=false", body, "")
    assert [row.stacks for row in site.distributor.rows] == [{("lock",): one} for one in (2, *delays)]


def test_an_upload_reports_what_the_distributor_truncated(site: Site) -> None:
    dropped = {"truncated_stacks": 2, "zero_samples": 9}
    site.distributor.script = [ItemResult(0, 0, Outcome.STORED, profile_ids=("id",), dropped=dropped)]
    assert site.post("api/v1/upload", b"a;b 3\n", "").json()["dropped"] == {"truncated_stacks": 2}


@pytest.mark.parametrize(
    ("depth", "dropped"), [(1000, {}), (1001, {"truncated_stacks": 1}), (5000, {"truncated_stacks": 1})]
)
def test_inspect_reports_stacks_beyond_the_depth_limit(site: Site, depth: int, dropped: dict[str, int]) -> None:
    stack = ";".join(f"f{level}" for level in range(depth))
    response = site.post("api/v1/inspect", f"{stack} 3\nmain 1\n", "").json()
    assert (response["dropped"], response["profiles"][0]["total"]) == (dropped, 4)


def field(name: str, value: str) -> bytes:
    """A non-file form field, as ``curl -F name=value`` sends it."""
    return f'--{BOUNDARY}\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n'.encode()


def test_form_fields_work_like_parameters(site: Site) -> None:
    body = field("service_name", " web ") + field("sample_rate", "100") + field("type", "cpu")
    response = site.post("api/v1/upload?region=eu", body + form(("stacks", b"a;b 3\n")), FORM)
    assert response.status_code == 200, response.content
    [row] = site.distributor.rows
    assert row.stacks == {("a", "b"): 30_000_000}
    labels = dict(row.labels)
    assert (labels["service_name"], labels["region"]) == ("web", "eu")


def test_a_second_file_is_never_silently_ignored(site: Site) -> None:
    response = site.post("api/v1/upload", form(("one", b"a 1\n"), ("two", b"b 1\n")), FORM)
    assert (response.status_code, "2 files" in response.json()["message"]) == (400, True)


@pytest.mark.parametrize(
    ("query", "labels", "value"),
    [
        ("service.name=web&sampleRate=100", {"service_name": "web"}, 30_000_000),
        ("name=web{region=eu}&samplerate=100&units=samples", {"service_name": "web", "region": "eu"}, 30_000_000),
        ("name=cart&service_name=web&until=now", {"service_name": "web"}, 3),
        (" service_name = web & city =K%C3%B6ln ", {"service_name": "web", "city": "Köln"}, 3),
    ],
)
def test_ingest_parameter_names_do_not_become_labels(
    site: Site, query: str, labels: dict[str, str], value: int
) -> None:
    response = site.post(f"api/v1/upload?{query.replace(' ', '%20')}", b"a;b 3\n", "")
    assert response.status_code == 200, response.content
    [(_, [series])] = site.distributor.pushes
    assert {name: text for name, text in series.labels if not name.startswith("__")} == labels
    assert site.distributor.rows[0].stacks == {("a", "b"): value}


def test_conflicting_duplicate_parameters_are_rejected(site: Site) -> None:
    response = site.post("api/v1/upload?sampleRate=99&sample_rate=100", b"a 1\n", "")
    assert (response.status_code, "sample_rate" in response.json()["message"]) == (400, True)


def test_request_labels_take_precedence_over_file_labels(site: Site) -> None:
    site.post("api/v1/upload?__name__=mine&stacks=x", recording("cprofile.pstats"), "")
    [(_, [series])] = site.distributor.pushes
    assert dict(series.labels) == {"__name__": "mine", "stacks": "x"}


def test_several_profiles_of_a_file_are_one_push(site: Site) -> None:
    response = site.post("api/v1/upload", recording("austin-full.austin"), "")
    assert response.json()["format"] == "austin"
    [(_, series)] = site.distributor.pushes
    assert [dict(one.labels)["__name__"] for one in series] == ["wall", "process_cpu", "memory"]


def test_the_given_time_becomes_the_profile_time(site: Site) -> None:
    site.post("api/v1/upload?time=1700000000", pprof(time_ns=5 * 10**17), "")
    assert site.distributor.rows[0].time_ms == 1_700_000_000_000


@pytest.mark.parametrize("address", ["upload", "inspect"])
@pytest.mark.parametrize(
    ("body", "query", "status", "reason"),
    [
        (b"", "", 400, "no_profiles"),
        (b"hello", "", 400, "malformed_profile"),
        (b"a 1\n", "format=svg", 400, "bad_request"),
        (b"a 1\n", "format=pstats", 400, "malformed_profile"),
        (b"a 1\n", "type=furlongs", 400, "bad_request"),
        (b"a 1\n", "sample_rate=x", 400, "bad_request"),
        (b"a 1\n", "sample_rate=-1", 400, "bad_request"),
    ],
)
def test_invalid_uploads_are_rejected(
    site: Site, address: str, body: bytes, query: str, status: int, reason: str
) -> None:
    response = site.post(f"api/v1/{address}?{query}", body, "application/octet-stream")
    assert (response.status_code, response.json()["reason"]) == (status, reason)
    assert site.distributor.pushes == []


@pytest.mark.parametrize("address", ["upload", "inspect"])
def test_a_declared_oversized_body_is_rejected_unread(site: Site, address: str) -> None:
    length = 8 * DEFAULT_LIMITS.max_profile_size_bytes + 1
    response = site.client.generic("POST", f"/api/v1/{address}", b"a 1", CONTENT_LENGTH=str(length))
    assert (response.status_code, response.json()["reason"]) == (413, "body_too_large")


@pytest.mark.parametrize(
    ("query", "message"),
    [
        ("", "this looks like collapsed, but line 3 ends in 'x', which is not a count"),
        ("?format=collapsed", "line 3 ends in 'x', which is not a count"),
    ],
)
def test_a_broken_file_gets_its_detected_format_and_the_error_position(site: Site, query: str, message: str) -> None:
    assert site.post(f"api/v1/inspect{query}", b"a;b 1\na;c 2\na;d x\n", "").json()["message"] == message


def test_a_distributor_rejection_is_reported(site: Site) -> None:
    site.distributor.script = [ItemResult(0, 0, Outcome.REJECTED, Reason.NOT_IN_INGESTION_WINDOW, "too old")]
    response = site.post("api/v1/upload", b"a 1\n", "")
    assert (response.status_code, response.json()["reason"]) == (400, "not_in_ingestion_window")


def test_an_empty_form_holds_no_file(site: Site) -> None:
    assert site.post("api/v1/upload", form(), FORM).json()["reason"] == "no_profiles"


def test_a_broken_form_is_rejected(site: Site) -> None:
    assert site.post("api/v1/upload", form(("file", b"a 1"))[:-5], FORM).json()["reason"] == "bad_request"


# ------------------------------------------------------------------------------------------------------------- inspect


def test_inspect_counts_the_data_that_a_push_would_omit(site: Site) -> None:
    samples = [Sample((("main", "a.py", 1),), (value,)) for value in (7, -3, -2)]
    response = site.post("api/v1/inspect", Profile(samples).encode(), "").json()
    assert (response["dropped"], response["profiles"][0]["total"]) == ({"negative_samples": 2}, 7)


def test_an_inspected_file_is_drawn_and_not_stored(site: Site) -> None:
    response = site.post("api/v1/inspect", pprof(time_ns=1), "").json()
    assert (response["format"], response["left_out"], response["dropped"]) == ("pprof", 0, {})
    [graph] = response["profiles"]
    assert graph["profile_type"] == "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
    assert (graph["unit"], graph["samples"], graph["total"]) == ("nanoseconds", len(STACKS), sum(STACKS.values()))
    assert graph["names"][0] == "total"
    assert graph["levels"][0] == [0, 4, 0, 0]
    assert site.distributor.pushes == []


def test_every_type_of_every_profile_is_drawn(site: Site) -> None:
    response = site.post("api/v1/inspect", recording("memray.csv"), "").json()
    assert [(one["profile_type"], one["total"]) for one in response["profiles"]] == [
        ("memory:inuse_objects:count::", 94),
        ("memory:inuse_space:bytes::", 3_384_242),
    ]
    two = site.post("api/v1/inspect", recording("py-spy.speedscope.json"), "").json()["profiles"]
    assert [one["labels"]["profile_name"] for one in two] == ['Thread 13196 ""', 'Thread 13199 "other"']


def test_graphs_beyond_the_response_limit_are_counted(site: Site) -> None:
    file = json.loads(recording("py-spy.speedscope.json"))
    file["profiles"] = [{**file["profiles"][0], "name": str(number)} for number in range(40)]
    response = site.post("api/v1/inspect", json.dumps(file).encode(), "").json()
    assert (len(response["profiles"]), response["left_out"]) == (32, 8)


def test_a_graph_is_truncated_to_the_requested_nodes(site: Site) -> None:
    body = b"".join(b"f%d %d\n" % (number, number) for number in range(1, 100))
    whole = site.post("api/v1/inspect", body, "").json()["profiles"][0]
    cut = site.post("api/v1/inspect?max_nodes=10", body, "").json()["profiles"][0]
    assert (len(whole["names"]), whole["total"], cut["total"]) == (100, 4950, 4950)
    assert len(cut["names"]) < 15
    too_many = site.post(f"api/v1/inspect?max_nodes={1 << 30}", body, "")
    assert (too_many.status_code, too_many.json()["reason"]) == (400, "flamegraph_limit")


@pytest.mark.slow
def test_inspect_rejects_a_file_that_a_push_would_reject(site: Site) -> None:
    too_many = b"".join(b"f%d 1\n" % number for number in range(100_001))
    assert site.post("api/v1/inspect", too_many, "").json()["reason"] == "samples_limit"


def test_in_multi_tenant_mode_a_tenant_must_be_named(site: Site, settings: object) -> None:
    settings.INGEST = dataclasses.replace(current.INGEST, multitenancy_enabled=True)  # type: ignore[attr-defined]
    for address in ("upload", "inspect"):
        assert site.post(f"api/v1/{address}", b"a 1\n", "").status_code == 401


def test_a_file_with_timestamps_also_gets_a_flame_chart(site: Site) -> None:
    trace = b'[{"ph": "X", "name": "work", "ts": 1, "dur": 2}, {"ph": "X", "name": "work", "ts": 5, "dur": 1}]'
    kind = "application/octet-stream"
    assert [site.post("api/v1/inspect", one, kind).json()["may_have_times"] for one in (trace, pprof())] == [
        True,
        False,
    ]
    response = site.post("api/v1/inspect/time-order", trace, kind).json()
    levels = [[0, 5000, 2000, 0], [0, 2000, 2000, 1, 2000, 1000, 1000, 1]]
    assert (response["names"][1], response["threads"]) == ("work", [{"name": "", "busy_ns": 3000, "levels": levels}])
    assert site.post("api/v1/inspect/time-order", trace[:-9], kind).status_code == 400
    assert site.distributor.pushes == []


def stored_totals(site: Site) -> list[tuple[str, int]]:
    """Return the sample type, unit and period unit of each pushed column, with its total."""
    found = []
    for raw in (raw for _, series in site.distributor.pushes for one in series for raw in one.profiles):
        profile = profile_pb2.Profile.FromString(raw)
        for column, kind in enumerate(profile.sample_type):
            name = ":".join(profile.string_table[one] for one in (kind.type, kind.unit, profile.period_type.unit))
            found.append((name, sum(sample.value[column] for sample in profile.sample)))
    return sorted(found)


@pytest.mark.parametrize("route", ["api/v1/upload", "api/v1/profiles", "ingest?name=a&format=pprof"])
def test_every_route_stores_a_pprof_file_in_its_own_unit_and_in_nanoseconds(site: Site, route: str) -> None:
    body = pprof(sample_types=(("samples", "count"), ("cpu", "microseconds")), period_type=None)
    assert site.post(route, body, "application/octet-stream").status_code == 200
    assert stored_totals(site) == [("cpu:microseconds:", 4), ("cpu:nanoseconds:", 4000), ("samples:count:", 4)]


@pytest.mark.parametrize(
    ("event", "query", "expected"),
    [
        ("cycles", "", [("cycles:count:", 30), ("samples:count:", 2)]),
        ("cycles", "sample_rate=100", [("cpu:nanoseconds:nanoseconds", 20_000_000), ("cycles:count:", 30)]),
        ("cpu-clock", "", [("cpu:nanoseconds:nanoseconds", 30), ("samples:count:", 2)]),
        ("cpu-clock", "sample_rate=100", [("cpu:nanoseconds:nanoseconds", 30)]),
    ],
)
def test_perf_samples_are_stored_weighted_and_counted(site: Site, event: str, query: str, expected: list) -> None:
    text = "".join(f"app 7 1.{period}: {period} {event}: \n\t12 work (/bin/app)\n\n" for period in (10, 20))
    site.post(f"api/v1/upload?{query}", text.encode(), "")
    assert stored_totals(site) == expected


@pytest.mark.parametrize("address", ["upload", "profiles"])
@pytest.mark.parametrize(("duration_ns", "status"), [(0, 200), (1_000_417_233, 400), (60 * 10**9, 200)])
def test_a_change_of_goroutines_is_rejected_but_not_a_snapshot_or_an_export(
    site: Site, address: str, duration_ns: int, status: int
) -> None:
    body = Profile([Sample((("park", "a.go", 1),), (11,))], (("goroutine", "count"),), duration_ns=duration_ns).encode()
    assert site.post(f"api/v1/{address}?service_name=web", body, "").status_code == status
    assert bool(site.distributor.rows) == (status == 200)
