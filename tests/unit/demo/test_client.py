"""The demo's client against a real server with scripted responses."""

from __future__ import annotations

import socket
import threading
import time
from contextlib import closing
from types import SimpleNamespace
from urllib.parse import parse_qs, urlsplit

import click
import pytest
import urllib3

from ingest.api.proto import profile_pb2
from ingest.cli.server import MAX_PAUSE_SECONDS, Server
from ingest.demo.client import MAX_ATTEMPTS, DemoPushResult, PushClient
from ingest.demo.library import load_recordings
from ingest.demo.schedule import Push
from tests.support.clients.scripted_server import STORED, ScriptedResponse, serving

TIME_NS = 1_795_215_000_000_000_000
LABELS = (("__name__", "process_cpu"), ("region", "eu west"), ("service_name", "billing"))
PUSH = Push(load_recordings()[-1], LABELS, TIME_NS)


@pytest.fixture(autouse=True)
def pauses(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """The seconds for which urllib3 would have slept."""
    seconds: list[float] = []
    monkeypatch.setattr(urllib3.util.retry, "time", SimpleNamespace(sleep=seconds.append, time=time.time))
    return seconds


def pushed(url: str, tenant: str = "", token: str = "", stop: threading.Event | None = None) -> DemoPushResult:
    with closing(PushClient(Server(url, token, tenant), stop or threading.Event())) as client:
        return client.push(PUSH)


def busy(retry_after: str) -> ScriptedResponse:
    return ScriptedResponse(503, {"reason": "ingester_unavailable", "message": "busy"}, (("Retry-After", retry_after),))


def test_labels_are_in_the_query_string_and_the_timestamp_is_in_the_profile() -> None:
    with serving(STORED) as script:
        verdict = pushed(script.url, "team-a")

    ((path, headers, body),) = script.requests
    assert verdict == DemoPushResult(stored=True)
    assert urlsplit(path).path == "/api/v1/profiles"
    assert parse_qs(urlsplit(path).query) == {name: [value] for name, value in (*LABELS, ("__delta__", "false"))}
    assert headers["X-Scope-OrgID"] == "team-a"
    assert profile_pb2.Profile.FromString(body).time_nanos == TIME_NS


def test_without_a_tenant_no_tenant_is_named() -> None:
    with serving(STORED) as script:
        pushed(script.url)

    assert "X-Scope-OrgID" not in script.requests[0][1]
    assert "Authorization" not in script.requests[0][1]


def test_a_token_is_sent_as_bearer() -> None:
    with serving(STORED) as script:
        pushed(script.url, token="phl_x")

    assert script.requests[0][1]["Authorization"] == "Bearer phl_x"


@pytest.mark.parametrize(
    ("retry_after", "seconds"),
    [
        pytest.param("3", 3.0, id="the seconds it asks for"),
        pytest.param("3600", MAX_PAUSE_SECONDS, id="but not for an hour"),
    ],
)
def test_busy_server_is_retried_with_the_same_body_according_to_retry_after(
    retry_after: str, seconds: float, pauses: list[float]
) -> None:
    with serving(busy(retry_after), ScriptedResponse(429, {}, (("Retry-After", retry_after),)), STORED) as script:
        verdict = pushed(script.url)

    assert verdict == DemoPushResult(stored=True, attempts=3)
    assert pauses == [seconds, seconds]
    assert len({body for _, _, body in script.requests}) == 1


def test_retries_to_a_busy_server_stop_after_max_attempts() -> None:
    with serving(busy("1")) as script:
        verdict = pushed(script.url)

    assert verdict == DemoPushResult(False, ("ingester_unavailable",), "busy", MAX_ATTEMPTS)
    assert len(script.requests) == MAX_ATTEMPTS


def test_rejected_push_is_not_retried() -> None:
    with serving(ScriptedResponse(400, {"reason": "not_in_ingestion_window", "message": "too old"}), STORED) as script:
        verdict = pushed(script.url)

    assert verdict == DemoPushResult(False, ("not_in_ingestion_window",), "too old", 1)
    assert len(script.requests) == 1


def test_rejected_part_of_a_stored_profile_is_reported() -> None:
    response = ScriptedResponse(200, {"stored": [{"profile_ids": ["a"]}], "rejected": [{"reason": "invalid_labels"}]})
    with serving(response) as script:
        assert pushed(script.url) == DemoPushResult(True, ("invalid_labels",))


def test_a_response_that_is_not_json_is_named_by_its_status() -> None:
    with serving(ScriptedResponse(404, "not a document")) as script:
        assert pushed(script.url) == DemoPushResult(False, ("http_404",))


def test_ctrl_c_stops_the_retries() -> None:
    stop = threading.Event()
    stop.set()
    with serving(busy("1")) as script:
        assert not pushed(script.url, stop=stop).stored

    assert len(script.requests) == 1


def test_unreachable_server_is_retried_with_exponential_backoff(pauses: list[float]) -> None:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{probe.getsockname()[1]}"
        verdict = pushed(url)

    assert (verdict.stored, verdict.rejections) == (False, ("unreachable",))
    assert pauses == [0.5, 1.0, 2.0, 4.0, 8.0, 10.0]


@pytest.mark.parametrize("url", ["", "127.0.0.1:4040", "ftp://host", "http://", "http://host/?a=b"])
def test_invalid_url_is_rejected(url: str) -> None:
    with pytest.raises(click.BadParameter, match="Write http://host:4040"):
        Server(url)
