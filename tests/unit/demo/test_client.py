"""The demo's client against a real server with scripted responses."""

import socket
import threading
import time
from contextlib import closing
from types import SimpleNamespace

import click
import pytest
import urllib3

from ingest.demo.client import MAX_ATTEMPTS, DemoPushResult, PushClient
from ingest.demo.library import load_recordings
from ingest.demo.schedule import Push
from phlareweb.cli.server import MAX_PAUSE_SECONDS, Server
from phlareweb.common.proto import profile_pb2, push_pb2
from tests.support.clients.scripted_server import STORED, ScriptedResponse, serving

TIME_NS = 1_795_215_000_000_000_000
LABELS = (("__name__", "process_cpu"), ("region", "eu west"), ("service_name", "billing"))
PUSH = Push(load_recordings()[-1], LABELS, TIME_NS)
LATER_PUSH = Push(PUSH.recording, LABELS, TIME_NS + 1)
TOO_OLD = ScriptedResponse(400, {"message": "too old"}, (("Phlare-Reason", "not_in_ingestion_window"),))


@pytest.fixture(autouse=True)
def pauses(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """The seconds for which urllib3 would have slept."""
    seconds: list[float] = []
    monkeypatch.setattr(urllib3.util.retry, "time", SimpleNamespace(sleep=seconds.append, time=time.time))
    return seconds


def pushed_together(
    url: str, batch: list[Push], tenant: str = "", token: str = "", stop: threading.Event | None = None
) -> list[DemoPushResult]:
    with closing(PushClient(Server(url, token, tenant), stop or threading.Event())) as client:
        return client.push(batch)


def pushed(url: str, token: str = "", stop: threading.Event | None = None) -> DemoPushResult:
    (result,) = pushed_together(url, [PUSH], token=token, stop=stop)
    return result


def busy(retry_after: str) -> ScriptedResponse:
    headers = (("Phlare-Reason", "ingester_unavailable"), ("Retry-After", retry_after))
    return ScriptedResponse(503, {"message": "busy"}, headers)


def test_a_batch_is_one_request_with_the_labels_and_timestamp_of_each_profile() -> None:
    with serving(STORED) as script:
        results = pushed_together(script.url, [PUSH, LATER_PUSH], "team-a")

    ((path, headers, body),) = script.requests
    assert results == [DemoPushResult()] * 2
    assert path == "/push.v1.PusherService/Push"
    assert headers["X-Scope-OrgID"] == "team-a"
    for series, push in zip(push_pb2.PushRequest.FromString(body).series, (PUSH, LATER_PUSH), strict=True):
        assert [(label.name, label.value) for label in series.labels] == [*LABELS, ("__delta__", "false")]
        assert profile_pb2.Profile.FromString(series.samples[0].raw_profile).time_nanos == push.time_ns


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

    assert verdict == DemoPushResult(attempts=3)
    assert pauses == [seconds, seconds]
    assert len({body for _, _, body in script.requests}) == 1


def test_retries_to_a_busy_server_stop_after_max_attempts() -> None:
    with serving(busy("1")) as script:
        verdict = pushed(script.url)

    assert verdict == DemoPushResult("ingester_unavailable", "busy", MAX_ATTEMPTS)
    assert len(script.requests) == MAX_ATTEMPTS


def test_rejected_push_is_not_retried() -> None:
    with serving(TOO_OLD, STORED) as script:
        verdict = pushed(script.url)

    assert verdict == DemoPushResult("not_in_ingestion_window", "too old", 1)
    assert len(script.requests) == 1


def test_only_the_rejected_profile_of_a_batch_counts_as_not_stored() -> None:
    with serving(TOO_OLD, TOO_OLD, STORED) as script:
        results = pushed_together(script.url, [PUSH, LATER_PUSH])

    assert results == [DemoPushResult("not_in_ingestion_window", "too old"), DemoPushResult()]
    assert [len(push_pb2.PushRequest.FromString(body).series) for _, _, body in script.requests] == [2, 1, 1]


def test_a_response_that_is_not_json_is_named_by_its_status() -> None:
    with serving(ScriptedResponse(404, "not a document")) as script:
        assert pushed(script.url) == DemoPushResult("http_404")


def test_ctrl_c_stops_the_retries() -> None:
    stop = threading.Event()
    stop.set()
    with serving(busy("1")) as script:
        assert pushed(script.url, stop=stop).reason == "ingester_unavailable"

    assert len(script.requests) == 1


def test_unreachable_server_is_retried_with_exponential_backoff(pauses: list[float]) -> None:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{probe.getsockname()[1]}"
        verdict = pushed(url)

    assert verdict.reason == "unreachable"
    assert pauses == [0.5, 1.0, 2.0, 4.0, 8.0, 10.0]


@pytest.mark.parametrize("url", ["", "127.0.0.1:4040", "ftp://host", "http://", "http://host/?a=b"])
def test_invalid_url_is_rejected(url: str) -> None:
    with pytest.raises(click.BadParameter, match="Write http://host:4040"):
        Server(url)
