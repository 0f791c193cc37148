"""Table tests of the output for each response, without a server."""

from __future__ import annotations

import json
from typing import Any

import pytest

from phlareweb.cli.inbox import format_usage, row_line
from phlareweb.cli.push import FileResult, verdict
from phlareweb.cli.server import ServerResponse

STORED = {"profile_ids": ["a", "b"], "series": 2, "samples": 10}


def response_with(status: int, **headers_or_document: Any) -> ServerResponse:
    headers = headers_or_document.pop("headers", {})
    return ServerResponse(status, headers, json.dumps(headers_or_document).encode())


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        (
            response_with(200, stored=[STORED, STORED], rejected=[], format="jfr"),
            FileResult("f", 4, 4, 20, "jfr"),
        ),
        (
            response_with(
                200, stored=[STORED], rejected=[{"reason": "invalid_labels", "message": "no"}], format="pprof"
            ),
            FileResult("f", 2, 2, 10, "pprof", "invalid_labels", "no"),
        ),
        (response_with(200, stored=[], rejected=[], empty=True, format="pprof"), None),
        (
            response_with(400, reason="malformed_profile", message="bad"),
            FileResult("f", 0, 0, 0, "", "malformed_profile", "bad"),
        ),
        (
            ServerResponse(502, {}, b"<html>gateway</html>"),
            FileResult("f", 0, 0, 0, "", "status 502", "<html>gateway</html>"),
        ),
    ],
)
def test_response_is_mapped_to_a_verdict(given: ServerResponse, expected: FileResult | None):
    found = verdict("f", given)

    if expected is None:
        assert (found.stored, found.reason) == (0, "empty_profile")
    else:
        assert found == expected


def row(**more: Any) -> dict[str, Any]:
    plain = {
        "last_ms": 0, "verdict": "accepted", "client": "pyroscope-rs", "version": "2.1", "door": "push", "count": 1,
        "service_name": "shop", "profile": "process_cpu", "words": [], "samples": 5, "raw_bytes": 2048,
    }  # fmt: skip
    return {**plain, **more}


@pytest.mark.parametrize(
    ("given", "said"),
    [
        (row(), "shop:process_cpu from pyroscope-rs 2.1: 5 samples, 2 KiB"),
        (row(count=3), "from pyroscope-rs 2.1 x3:"),
        (row(client="", version="", service_name="", profile=""), "- from push:"),
        (row(verdict="rejected", words=["Too old."]), ": Too old."),
        (row(service_name="\x1b[2J"), "\\x1b[2J:process_cpu"),
    ],
)
def test_inbox_row_is_formatted_as_a_line(given: dict[str, Any], said: str):
    assert said in row_line(given)


def test_uncounted_usage_is_not_shown():
    assert format_usage({"used": None, "unit": "bytes"}) == "-"
    assert format_usage({"used": 3 << 20, "unit": "bytes"}) == "3 MiB"
