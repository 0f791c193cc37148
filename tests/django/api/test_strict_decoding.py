"""No field of a query is ignored: it is applied, or the query is rejected."""

from __future__ import annotations

import pytest
from google.protobuf import json_format

from ingest.api.proto import querier_pb2
from ingest.profiles.frame_filter import MAX_CONDITIONS, FrameFilter
from tests.django.api.conftest import Site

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
        ({"labelSelectr": "{}"}, "invalid_argument", "labelSelectr"),
        ({"stackTraceSelector": {"leafFilter": {}}}, "invalid_argument", "leafFilter"),
        ({"stackTraceSelector": {"callSite": [{"name": "main", "line": 3}]}}, "invalid_argument", "line"),
        ({"stackTraceSelector": {"frameFilter": {"includeFunctionNameRegexes": ["("]}}}, "invalid_argument", "'('"),
        (
            {"stackTraceSelector": {"frameFilter": {"includeFunctionNames": ["f"] * (MAX_CONDITIONS + 1)}}},
            "invalid_argument",
            f"at most {MAX_CONDITIONS}",
        ),
        ({"async": {"type": "ASYNC_QUERY_TYPE_LATER"}}, "invalid_argument", "ASYNC_QUERY_TYPE_LATER"),
        ({"formatOptions": {}, "format": "PROFILE_FORMAT_FUNCTIONS"}, "unimplemented", "PROFILE_FORMAT_FUNCTIONS"),
        ({"format": 9}, "unimplemented", "format 9"),
    ],
)
def test_unknown_json_is_rejected_by_name(site: Site, more: dict[str, object], code: str, named: str) -> None:
    error = site.query("SelectMergeStacktraces", query(site, **more)).json()
    assert error["code"] == code
    assert named in error["message"]
    assert not site.querier.queries


@pytest.mark.parametrize(
    ("tail", "code"),
    [
        (field(15, b"x"), "invalid_argument"),
        (field(7, field(9, b"x")), "invalid_argument"),
        (field(7, field(3, field(5, b"x"))), "invalid_argument"),
        (field(15, b"x") + bytes([6 << 3, 9]), "unimplemented"),
    ],
)
def test_unknown_binary_fields_are_rejected(site: Site, tail: bytes, code: str) -> None:
    assert site.query("SelectMergeStacktraces", binary_query(site, tail), codec="proto").json()["code"] == code


def test_fields_that_are_null_or_select_no_data_are_accepted(site: Site) -> None:
    for method in ("SelectMergeStacktraces", "SelectSeries"):
        assert site.query(method, query(site, formatOptions=None, step=15, maxNodes=100)).status_code == 200


def test_a_diff_in_another_format_is_unimplemented(site: Site) -> None:
    response = site.query("Diff", {"left": query(site), "right": query(site, format="PROFILE_FORMAT_TREE")})
    assert response.json()["code"] == "unimplemented"
