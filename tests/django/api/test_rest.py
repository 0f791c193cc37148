"""The REST routes: pushing with nothing but curl, reading back, and errors a person can act on."""

import gzip
from urllib.parse import parse_qsl, urlencode

import pytest
from django.http import HttpResponse

from ingest.distributor.types import ItemResult, Outcome
from ingest.profiles.formats.metric_name import metric_name
from ingest.profiles.reasons import Reason
from ingest.profiles.sample_filter import Band, ExemplarKind, SampleFilter
from ingest.profiles.stacks.frame_options import FrameOptions, OriginKind
from ingest.querier.types import MissingSource, Selection, SourceReport, UnavailableError
from phlareweb.common.proto import profile_pb2
from tests.support.profiles.pprof import pprof
from tests.support.site.api_site import Site
from tests.support.site.push_requests import PUSH, push_request

CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"


def send(site: Site, body: bytes, query: str = "service_name=web&region=eu", **headers: str) -> HttpResponse:
    kind = headers.pop("type", "application/x-www-form-urlencoded")
    return site.client.post(f"/api/v1/profiles?{query}", body, content_type=kind, headers=headers)


@pytest.mark.parametrize("body", [pprof(), gzip.compress(pprof())], ids=["plain", "gzip"])
@pytest.mark.parametrize("kind", ["application/x-www-form-urlencoded", "application/octet-stream", "text/plain"])
def test_a_profile_is_stored_whatever_its_content_type(site: Site, body: bytes, kind: str) -> None:
    response = send(site, body, type=kind)
    assert response.status_code == 200, response.content
    reply = response.json()
    assert reply["push_id"]
    assert (reply["rejected"], reply["empty"], reply["stored"][0]["samples"]) == ([], False, 3)
    [row] = site.distributor.rows
    labels = dict(row.labels)
    assert (labels["service_name"], labels["region"], labels["__profile_type__"]) == ("web", "eu", CPU)


@pytest.mark.parametrize(
    ("query", "labels"),
    [
        ("service.name=web&sampleRate=100", {"service_name": "web"}),
        ("name=web{region=eu}&from=1700000000&until=now&units=samples", {"service_name": "web", "region": "eu"}),
        ("name=cart&service_name=web&spyName=gospy", {"service_name": "web", "pyroscope_spy": "gospy"}),
    ],
)
def test_ingest_parameter_names_do_not_become_labels(site: Site, query: str, labels: dict[str, str]) -> None:
    response = send(site, pprof(), query)
    assert response.status_code == 200, response.content
    [(_, [series])] = site.distributor.pushes
    assert {name: text for name, text in series.labels if not name.startswith("__")} == labels


def test_a_content_encoding_around_a_gzipped_profile_is_decoded(site: Site) -> None:
    body = gzip.compress(gzip.compress(pprof()))
    assert send(site, body, **{"Content-Encoding": "gzip"}).status_code == 200


@pytest.mark.parametrize(
    ("sample_types", "name"),
    [
        (["samples", "cpu"], "process_cpu"),
        (["cpu"], "process_cpu"),
        (["alloc_objects", "alloc_space", "inuse_objects", "inuse_space"], "memory"),
        (["objects", "space"], "memory"),
        (["contentions", "delay"], "mutex"),
        (["block_count"], "block"),
        (["goroutine"], "goroutines"),
        (["samples", "wall"], "wall"),
        (["first", "strange"], "strange"),
    ],
)
def test_a_profile_without_a_name_is_named_after_its_sample_types(sample_types: list[str], name: str) -> None:
    assert metric_name(sample_types) == name


def test_a_name_in_the_url_is_used(site: Site) -> None:
    send(site, pprof(), "__name__=mine&service_name=web")
    assert dict(site.distributor.rows[0].labels)["__name__"] == "mine"


@pytest.mark.parametrize(
    ("body", "query", "headers", "status", "reason"),
    [
        pytest.param(b"", "", {}, 400, "no_profiles", id="no body"),
        pytest.param(b"not a profile", "", {}, 400, "malformed_profile", id="not a profile"),
        pytest.param(gzip.compress(pprof())[:-4], "", {}, 400, "bad_gzip", id="gzip cut off"),
        pytest.param(pprof(sample_types=()), "", {}, 400, "malformed_profile", id="no sample type"),
        pytest.param(pprof(), "a=1&a=2&service_name=x", {}, 400, "duplicate_label_names", id="a label twice"),
        pytest.param(pprof(), "a=1", {"Content-Encoding": "br"}, 501, "unsupported_encoding", id="brotli"),
        pytest.param(b"x" * (17 << 20), "", {}, 413, "body_too_large", id="too large"),
        pytest.param(gzip.compress(b"x" * (17 << 20)), "", {}, 400, "profile_size_limit", id="too large when unpacked"),
    ],
)
def test_a_rejection_has_a_code_a_reason_and_a_message(
    site: Site, body: bytes, query: str, headers: dict[str, str], status: int, reason: str
) -> None:
    response = send(site, body, query, **headers)
    error = response.json()
    assert (response.status_code, error["reason"]) == (status, reason)
    assert error["code"]
    assert error["message"]
    assert site.distributor.rows == []


def test_a_partly_rejected_profile_returns_200_and_names_the_rejected_part(site: Site) -> None:
    site.distributor.script = [
        ItemResult(
            0, 0, Outcome.REJECTED, Reason.LABEL_VALUE_TOO_LONG, "too long", ("id-1",), samples=2, series_count=1
        )
    ]
    response = send(site, pprof())
    assert response.status_code == 200
    assert response.json()["stored"] == [{"profile_ids": ["id-1"], "samples": 2, "series": 1, "time_ms": 0}]
    assert response.json()["rejected"] == [{"reason": "label_value_too_long", "message": "too long"}]


def test_a_profile_that_a_quorum_rejects_returns_400_at_both_endpoints(site: Site) -> None:
    site.distributor.script = [ItemResult(0, 0, Outcome.REJECTED, Reason.OUT_OF_ORDER, "send it sooner")]
    response = send(site, pprof())
    error = response.json()
    assert (response.status_code, error["code"], error["reason"]) == (400, "invalid_argument", "out_of_order")
    response = site.call(PUSH, push_request(pprof()))
    assert (response.status_code, response.json()["code"]) == (400, "invalid_argument")
    assert "out_of_order: send it sooner" in response.json()["message"]
    assert "Retry-After" not in response


def test_a_profile_without_values_returns_200_and_is_reported_as_empty(site: Site) -> None:
    response = send(site, pprof({("a",): 0})).json()
    assert (response["stored"], response["rejected"], response["empty"]) == ([], [], True)


def test_a_server_failure_returns_503_with_a_retry_delay(site: Site) -> None:
    site.distributor.script = [ItemResult(0, 0, Outcome.FAILED, Reason.DEADLINE, "no quorum")]
    site.distributor.retry_after_seconds = 9
    response = send(site, pprof())
    assert (response.status_code, response["Retry-After"], response.json()["code"]) == (503, "9", "unavailable")


@pytest.fixture
def filled(site: Site) -> Site:
    for service in ("api", "web"):
        assert send(site, pprof(time_ns=site.now_ms * 1_000_000), f"service_name={service}").status_code == 200
    return site


METADATA = ("profile-types", "labels", "labels/service_name/values", "series")
ABOUT_PROFILES = ("flamegraph", "profile", "timeline", "heatmap", "top", "export?format=pprof")


def test_an_incomplete_result_is_an_error_that_names_the_missing_source(filled: Site) -> None:
    filled.querier.sources = SourceReport(("a", "b"), (MissingSource("b", "timeout"),), complete=False)
    cpu = urlencode({"query": CPU + "{}", "left_query": CPU + "{}", "right_query": CPU + "{}"})
    for path in (*METADATA, *ABOUT_PROFILES, "diff", "diff/top", "compare"):
        response = filled.client.get(f"/api/v1/{path}{'&' if '?' in path else '?'}{cpu}")
        assert (response.status_code, response.json()["reason"]) == (503, "ingester_unavailable"), path
        assert "b (timeout)" in response.json()["message"]
        assert response["Retry-After"]


def test_an_allowed_partial_result_names_the_missing_sources(filled: Site) -> None:
    filled.querier.sources = SourceReport(("a", "b"), (MissingSource("b", "timeout"),), complete=False)
    for path in METADATA:
        response = filled.get(path, partial="true").json()
        assert response["sources"] == {
            "asked": ["a", "b"], "missing": [{"name": "b", "reason": "timeout"}], "complete": False,
            "resolution_ms": 0,
            "approximate": False,
        }  # fmt: skip
    for path in ("flamegraph", "timeline"):
        response = filled.get(path, query=CPU + "{}", partial="true").json()
        assert (response["sources"]["complete"], response["profiles"], response["unit"]) == (False, 2, "nanoseconds")
    download = filled.get("profile", query=CPU + "{}", partial="true")
    assert download["Phlare-Complete"] == "false"


def test_a_result_without_any_source_is_not_a_partial_result(filled: Site) -> None:
    filled.querier.sources = SourceReport(("a",), (MissingSource("a", "timeout"),), complete=False)
    assert filled.get("series", partial="true").status_code == 503


def test_an_empty_partial_result_is_an_error(filled: Site) -> None:
    filled.querier.sources = SourceReport(("a", "b"), (MissingSource("b", "timeout"),), complete=False)
    for path in ("flamegraph", "timeline"):
        response = filled.client.get(f"/api/v1/{path}", {"query": CPU + '{service_name="none"}', "partial": "true"})
        assert (response.status_code, response.json()["reason"]) == (503, "ingester_unavailable"), path


def test_metadata_is_listed(filled: Site) -> None:
    assert filled.get("profile-types").json()["profile_types"][0]["id"] == CPU
    assert "service_name" in filled.get("labels").json()["names"]
    assert filled.get("labels/service_name/values").json()["names"] == ["api", "web"]
    series = filled.get("series", query='{service_name="web"}', labels="service_name, __name__").json()["series"]
    assert series == [{"service_name": "web", "__name__": "process_cpu"}]


@pytest.mark.parametrize(
    "parameters",
    [
        {"query": CPU + '{service_name="web"}'},
        {"query": '{service_name="web"}', "profile_type": CPU},
        {"query": CPU + '{service_name="web"}', "profile_type": CPU},
    ],
)
def test_the_profile_type_may_be_in_the_query_or_a_parameter(filled: Site, parameters: dict[str, str]) -> None:
    response = filled.get("flamegraph", **parameters).json()
    assert (response["total"], response["profiles"], response["levels"][0]) == (4, 1, [0, 4, 0, 0])


IDS = ["00112233-4455-6677-8899-aabbccddeeff", "F0112233445566778899aabbccddeeff"]


@pytest.mark.parametrize("path", ["flamegraph", "top", "export?format=csv"])
def test_profiles_spans_and_a_call_site_are_chosen_by_repeated_parameters(filled: Site, path: str) -> None:
    chosen = {"profile_id": IDS, "span": ["000000000000002a"], "call_site": ["main", "a,b"]}
    path, _, rest = path.partition("?")
    assert filled.get(path, query=CPU, **chosen, **dict(parse_qsl(rest))).status_code == 200
    selection = filled.querier.queries[-1][1]
    assert isinstance(selection, Selection)
    assert selection.choice == SampleFilter(
        profile_ids=(bytes.fromhex(IDS[0].replace("-", "")), bytes.fromhex(IDS[1])),
        spans=(42,),
        call_site=("main", "a,b"),
    )


@pytest.mark.parametrize("path", ["flamegraph", "top"])
def test_an_area_of_the_heatmap_and_libraries_are_chosen_by_parameters(filled: Site, path: str) -> None:
    chosen = {"hide": ["library:json", "file:C:/a.py"], "focus": "library:re", "frames": "file"}
    assert filled.get(path, query=CPU, min_value=3, max_value=9, counted="span", **chosen).status_code == 200
    selection = filled.querier.queries[-1][1]
    assert isinstance(selection, Selection)
    assert selection.choice.band == Band(3, 9, ExemplarKind.SPAN)
    hidden = frozenset({(OriginKind.LIBRARY, "json"), (OriginKind.FILE, "C:/a.py")})
    assert selection.frames == FrameOptions(hidden, frozenset({(OriginKind.LIBRARY, "re")}), OriginKind.FILE)


@pytest.mark.parametrize(
    ("wrong", "words"),
    [
        ({"min_value": 2, "max_value": 1}, "above max_value"),
        ({"hide": "json"}, "library:NAME"),
        ({"frames": "x"}, "file"),
    ],
)
def test_an_invalid_area_or_library_selection_is_rejected(filled: Site, wrong: dict[str, object], words: str) -> None:
    response = filled.get("flamegraph", query=CPU, **wrong)
    assert (response.status_code, words in response.json()["message"]) == (400, True)


def test_a_heatmap_has_counts_and_exemplars(filled: Site) -> None:
    response = filled.get("heatmap", query=CPU, step="15s", counted="span").json()
    assert (response["unit"], response["step_ms"], len(response["floors"])) == ("nanoseconds", 15_000, 20)
    assert [sum(slot["counts"]) for slot in response["slots"]] == [1, 1]
    assert response["slots"][0]["exemplars"] == [
        {
            "time_ms": filled.now_ms,
            "profile_id": "00000000-0000-0000-0000-000000000007",
            "span_id": "000000000000002a",
            "value": 4,
            "labels": {"service_name": "api"},
        }
    ]
    assert filled.querier.queries[-1][-2:] == (ExemplarKind.SPAN, True)


def test_a_download_is_a_gzipped_pprof(filled: Site) -> None:
    response = filled.get("profile", query=CPU + '{service_name="web"}')
    assert "profile.pb.gz" in response["Content-Disposition"]
    assert len(profile_pb2.Profile.FromString(gzip.decompress(response.content)).sample) == 3


def test_a_timeline_groups_and_picks_a_step(filled: Site) -> None:
    response = filled.get("timeline", query=CPU, until=filled.now_ms + 60_000, group_by="service_name").json()
    assert response["step_ms"] == 60_000
    assert [one["labels"] for one in response["series"]] == [{"service_name": "api"}, {"service_name": "web"}]
    assert response["series"][0]["values"] == [4.0]
    assert filled.get("timeline", query=CPU, step="5s").json()["step_ms"] == 5_000


@pytest.mark.parametrize(
    ("path", "parameters", "reason"),
    [
        ("flamegraph", {}, "bad_request"),
        ("flamegraph", {"query": "{}"}, "bad_request"),
        ("flamegraph", {"query": "{"}, "bad_selector"),
        ("flamegraph", {"query": CPU + "{}", "profile_type": "a:b:c:d:e"}, "bad_request"),
        ("flamegraph", {"profile_type": "cpu"}, "bad_request"),
        ("flamegraph", {"query": CPU, "max_nodes": "-1"}, "bad_request"),
        ("flamegraph", {"query": CPU, "max_nodes": "many"}, "bad_request"),
        ("flamegraph", {"query": CPU, "max_nodes": "9" * 5000}, "bad_request"),
        ("flamegraph", {"query": CPU, "from": "yesterday"}, "bad_request"),
        ("flamegraph", {"query": CPU, "from": "30"}, "bad_request"),
        ("flamegraph", {"query": CPU, "from": "now", "until": "now-1h"}, "invalid_time_range"),
        ("flamegraph", {"query": "\x00"}, "bad_request"),
        ("flamegraph", {"query": CPU, "profile_id": "1"}, "bad_request"),
        ("flamegraph", {"query": CPU, "profile_id": ["0" * 32] * 501}, "bad_request"),
        ("flamegraph", {"query": CPU, "span": "0" * 16}, "bad_request"),
        ("flamegraph", {"query": CPU, "span": "0" * 15 + "g"}, "bad_request"),
        ("flamegraph", {"query": CPU, "span": "a" * 17}, "bad_request"),
        ("flamegraph", {"query": CPU, "profile_id": "no-" + IDS[0]}, "bad_request"),
        ("flamegraph", {"query": CPU, "call_site": "a" * 5000}, "bad_request"),
        ("heatmap", {"query": CPU, "counted": "none"}, "bad_request"),
        ("timeline", {"query": CPU, "step": "0s"}, "bad_request"),
        ("timeline", {"query": CPU, "step": "often"}, "bad_request"),
        ("timeline", {"query": CPU, "limit": "-2"}, "bad_request"),
        ("labels", {"from": "now+1h"}, "invalid_time_range"),
        ("profile", {}, "bad_request"),
    ],
)
def test_a_bad_parameter_is_named(filled: Site, path: str, parameters: dict[str, str], reason: str) -> None:
    response = filled.get(path, **parameters)
    assert response.status_code == 400, response.content
    assert (response.json()["code"], response.json()["reason"]) == ("invalid_argument", reason)
    assert response.json()["message"]


@pytest.mark.parametrize(
    ("start", "end"),
    [("start", "end"), ("from", "to"), ("start", "time"), ("from", "until"), ("left_start", "left_end")],
)
def test_a_range_accepts_the_parameter_names_of_prometheus_and_grafana(filled: Site, start: str, end: str) -> None:
    ends = {start: "2026-01-31T08:00Z", end: "2026-01-31T09:00Z"}
    path, query = ("compare", "left_query") if start.startswith("left_") else ("top", "query")
    response = filled.get(path, **{query: CPU + "{}", "right_query": CPU + "{}", **ends})
    selection = filled.querier.queries[0][1]
    assert (response.status_code, selection.start_ms, selection.until_ms) == (200, 1_769_846_400_000, 1_769_850_000_000)


def test_contradictory_parameters_are_rejected(filled: Site) -> None:
    for both in ("from=now-1h&start=now-2h", "from=now-1h&from=now-2h", "limit=1&limit=2"):
        response = filled.client.get(f"/api/v1/top?query={CPU}&{both}")
        assert response.status_code == 400
        assert f"given twice, by {both.replace('&', ' and ')}" in response.json()["message"]
    assert filled.client.get(f"/api/v1/top?query={CPU}&from=now-1h&start=now-1h").status_code == 200


def test_list_parameters_may_be_repeated(filled: Site) -> None:
    for query in ("labels=service_name&labels=__type__", "labels=service_name,__type__"):
        assert filled.client.get(f"/api/v1/series?{query}").status_code == 200
        assert filled.querier.queries[-1][-1] == ("service_name", "__type__")


def test_ignored_parameters_are_named_in_the_response(filled: Site) -> None:
    response = filled.get("top", query=CPU, strat="now-2h", **{"größe, x": "1"})
    assert response.json()["unread_parameters"] == ["strat", "größe, x"]
    assert response["Phlare-Unread-Parameters"] == "strat, gr%C3%B6%C3%9Fe%2C%20x"
    assert filled.get("export", query=CPU, format="csv", strat="now-2h")["Phlare-Unread-Parameters"] == "strat"
    assert filled.client.get("/prometheus/api/v1/labels?form=1")["Phlare-Unread-Parameters"] == "form"
    assert "qery: is no parameter." in filled.get("top", qery=CPU).json()["message"]
    assert "Phlare-Unread-Parameters" not in filled.client.get("/pyroscope/render?query={&from=now-1h")
    read = filled.get("top", query=CPU, partial="true", start="now-2h")
    assert "unread_parameters" not in read.json()
    assert "Phlare-Unread-Parameters" not in read
    assert "Phlare-Unread-Parameters" not in send(filled, pprof(), "service_name=web&region=eu")


@pytest.mark.parametrize(
    ("method", "path", "status"),
    [("get", "profiles", 405), ("post", "labels", 405), ("get", "nothing", 404), ("post", "nothing/at/all", 404)],
)
def test_wrong_methods_and_urls_get_json_errors(site: Site, method: str, path: str, status: int) -> None:
    response = getattr(site.client, method)(f"/api/v1/{path}")
    assert response.status_code == status
    assert set(response.json()) == {"code", "reason", "message"}


def test_a_bare_service_name_is_distinguished_from_a_selector_without_matches(filled: Site) -> None:
    for word in ("shop", "shop-web"):
        response = filled.get("flamegraph", query=word, profile_type=CPU)
        assert (response.status_code, response.json()["reason"]) == (400, "bad_selector")
        assert f'{{service_name="{word}"}}' in response.json()["message"]
    assert filled.get("flamegraph", query="process_cpu", profile_type=CPU).status_code == 200


def test_an_invalid_choice_lists_the_valid_choices(filled: Site) -> None:
    message = filled.get("export", query=CPU + "{}", format="pdf").json()["message"]
    assert "'pdf'" in message
    assert "speedscope" in message


def test_without_any_source_the_response_is_503(filled: Site) -> None:
    filled.querier.error = UnavailableError("no ring")
    response = filled.get("labels")
    assert (response.status_code, response.json()["message"]) == (503, "no ring")
    assert response["Retry-After"]


def test_an_internal_error_returns_500_in_json_without_details(filled: Site) -> None:
    filled.querier.error = RuntimeError("secret detail")
    response = filled.get("labels")
    assert (response.status_code, response.json()["code"]) == (500, "internal")
    assert "secret" not in response.content.decode()


def test_an_unknown_url_with_a_line_break_gets_the_api_error(site: Site) -> None:
    response = site.client.get("/prometheus/config/v1/rules/a/b%0Ac")
    assert (response.status_code, response["Content-Type"]) == (404, "application/json")
