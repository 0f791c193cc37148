"""Unknown fields of a query are ignored and named in a header, except for filters and result formats."""

import pytest
from google.protobuf import json_format

from ingest.api.proto import querier_pb2
from ingest.profiles.frame_filter import MAX_CONDITIONS, FrameFilter
from tests.support.site.api_site import Site

CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"


def query(site: Site, **more: object) -> dict[str, object]:
    return {"profileTypeID": CPU, "labelSelector": "{}", "start": site.now_ms - 60_000, "end": site.now_ms, **more}


def binary_query(site: Site, tail: bytes) -> bytes:
    return json_format.ParseDict(query(site), querier_pb2.SelectMergeStacktracesRequest()).SerializeToString() + tail


def field(number: int, content: bytes) -> bytes:
    return bytes([number << 3 | 2, len(content)]) + content


def test_a_frame_filter_is_read_with_the_field_numbers_that_grafana_sends(site: Site) -> None:
    conditions = field(1, b"main") + field(2, b"idle") + field(3, b"^json") + field(4, b"sleep$")
    response = site.query("SelectMergeStacktraces", binary_query(site, field(7, field(3, conditions))), codec="proto")
    assert response.status_code == 200
    assert site.querier.queries[-1][1].choice.frame_filter == FrameFilter(("main",), ("idle",), ("^json",), ("sleep$",))


@pytest.mark.parametrize(
    ("more", "code", "named"),
    [
        ({"threadSelector": ["main"]}, "invalid_argument", "threadSelector"),
        ({"stackTraceSelector": {"leafFilter": {}}}, "invalid_argument", "leafFilter"),
        ({"stackTraceSelector": {"callSite": [{"name": "main", "line": 3}]}}, "invalid_argument", "line"),
        ({"stackTraceSelector": {"frameFilter": {"includeFunctionNameRegexes": ["("]}}}, "invalid_argument", "'('"),
        (
            {"stackTraceSelector": {"frameFilter": {"includeFunctionNames": ["f"] * (MAX_CONDITIONS + 1)}}},
            "invalid_argument",
            f"at most {MAX_CONDITIONS}",
        ),
        ({"formatOptions": {}, "format": "PROFILE_FORMAT_FUNCTIONS"}, "unimplemented", "PROFILE_FORMAT_FUNCTIONS"),
        ({"format": 9}, "unimplemented", "format 9"),
    ],
)
def test_an_unknown_filter_or_format_is_rejected_by_name(
    site: Site, more: dict[str, object], code: str, named: str
) -> None:
    error = site.query("SelectMergeStacktraces", query(site, **more)).json()
    assert error["code"] == code
    assert named in error["message"]
    assert not site.querier.queries


@pytest.mark.parametrize(
    ("tail", "code"),
    [
        (field(7, field(9, b"x")), "invalid_argument"),
        (field(7, field(3, field(5, b"x"))), "invalid_argument"),
        (field(15, b"x") + bytes([6 << 3, 9]), "unimplemented"),
    ],
)
def test_unknown_binary_filters_and_formats_are_rejected(site: Site, tail: bytes, code: str) -> None:
    assert site.query("SelectMergeStacktraces", binary_query(site, tail), codec="proto").json()["code"] == code


@pytest.mark.parametrize(
    ("method", "more", "ignored"),
    [
        ("SelectMergeStacktraces", {"formatOptions": None}, None),
        ("SelectMergeStacktraces", {"max-nodes": 9, "step": 15, "matchers": []}, "max-nodes, step, matchers"),
        ("SelectMergeStacktraces", {"async": {"type": "ASYNC_QUERY_TYPE_LATER"}}, "async.type"),
        ("SelectMergeStacktraces", {"a\r\nb: ö": 1}, "a%0D%0Ab%3A%20%C3%B6"),
        ("SelectSeries", {"step": 15, "exemplarType": "X", "format": "PROFILE_FORMAT_NEW"}, "exemplarType, format"),
        ("ProfileTypes", {}, "profileTypeID, labelSelector"),
    ],
)
def test_other_fields_are_ignored_and_named(site: Site, method: str, more: dict[str, object], ignored: str) -> None:
    response = site.query(method, query(site, **more))
    assert (response.status_code, response.get("Phlare-Ignored")) == (200, ignored)


def test_an_ignored_binary_field_is_named_by_its_number(site: Site) -> None:
    response = site.query("SelectMergeStacktraces", binary_query(site, field(15, b"x") * 99), codec="proto")
    assert (response.status_code, response["Phlare-Ignored"]) == (200, "15")


def test_a_diff_is_a_flame_graph_unless_it_requests_an_unknown_format(site: Site) -> None:
    sides = {"left": query(site), "right": query(site, format="PROFILE_FORMAT_TREE")}
    assert "flamegraph" in site.query("Diff", sides).json()
    assert site.query("Diff", {**sides, "format": "PROFILE_FORMAT_FUNCTIONS"}).json()["code"] == "unimplemented"
