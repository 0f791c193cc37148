"""The push inbox at the endpoints and over REST: what is recorded for a push, and how it is queried."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest

from ingest.adapters.tenants.tenant_settings import TenantSettings
from ingest.distributor.types import ItemResult, Outcome
from ingest.inbox.types import Cause, PushStatus
from ingest.profiles.limits import DEFAULT_LIMITS
from ingest.profiles.reasons import Reason
from ingest.profiles.suspects import Suspect
from phlareweb.common.proto import push_pb2
from tests.support.profiles.pprof import pprof
from tests.support.singletons import override
from tests.support.site.api_site import Site
from tests.support.site.fakes import FixedInbox, NoTenants

LABELS = (("__name__", "process_cpu"), ("service_name", "checkout"))


@pytest.fixture
def inbox(site: Site) -> Iterator[FixedInbox]:
    made = FixedInbox()
    good = Cause("anonymous", "push", "agent/1.0", LABELS, PushStatus.ACCEPTED, None, (), ())
    made.add(good, ItemResult(0, 0, Outcome.STORED, samples=7, series_count=1))
    made.add(good._replace(suspects=(Suspect.NO_SYMBOLS,)), ItemResult(0, 0, Outcome.STORED))
    rejected = good._replace(
        verdict=PushStatus.REJECTED, reason=Reason.SAMPLES_LIMIT, labels=(("service_name", "cart"),)
    )
    made.add(rejected, ItemResult(0, 0, Outcome.REJECTED, Reason.SAMPLES_LIMIT, "the profile has too many samples"))
    with override(inbox=made):
        yield made


def shown(site: Site, **parameters: object) -> list[int]:
    response = site.get("inbox", **parameters)
    assert response.status_code == 200, response.content
    return [row["sequence"] for row in response.json()["rows"]]


def noted(site: Site) -> list[tuple[Cause, int]]:
    return [(cause, tally.count) for cause, tally in site.inbox.drain()[0].items()]


@pytest.mark.parametrize(
    "address", ["api/v1/upload?service_name=web", "api/v1/profiles?name=web", "ingest?name=web.cpu"]
)
def test_an_oversized_file_is_recorded_with_its_service_and_its_limit(site: Site, address: str) -> None:
    settings = TenantSettings(replace(DEFAULT_LIMITS, max_profile_size_bytes=1024), NoTenants(), notes_default=False)
    settings.refresh()
    with override(tenant_settings=settings):
        response = site.post(address, b"main;work 1\n" * 1280, "")
    assert "(max_profile_size_bytes)" in response.content.decode()
    [(cause, _)] = noted(site)
    assert cause.labels == (("service_name", "web"),)


def test_a_row_has_all_recorded_fields(site: Site, inbox: FixedInbox) -> None:
    response = site.get("inbox").json()
    assert (response["cursor"], response["enabled"]) == (3, True)
    row = response["rows"][0]
    expected: dict[str, Any] = {
        "sequence": 3,
        "count": 3,
        "first_ms": 4_000,
        "last_ms": 5_000,
        "verdict": "rejected",
        "reason": "samples_limit",
        "limit": "max_profile_stacktrace_samples",
        "words": ["the profile has too many samples"],
        "client": "agent",
        "version": "1.0",
        "service_name": "cart",
        "skew_ms": None,
        "body_bytes": 99,
    }
    assert {name: row[name] for name in expected} == expected
    assert "v" not in row


@pytest.mark.parametrize(
    ("parameters", "sequences"),
    [
        pytest.param({}, [3, 2, 1], id="everything"),
        pytest.param({"verdict": "accepted"}, [2, 1], id="one verdict"),
        pytest.param({"verdict": "rejected,failed"}, [3], id="some verdicts"),
        pytest.param({"trouble": "true"}, [3, 2], id="what somebody should look at"),
        pytest.param({"service_name": "cart"}, [3], id="one service"),
        pytest.param({"client": "agent"}, [3, 2, 1], id="one client"),
        pytest.param({"client": "age"}, [], id="a part of a name is none"),
        pytest.param({"reason": "samples_limit"}, [3], id="one reason"),
        pytest.param({"reason": "no_symbols"}, [2], id="one oddity"),
        pytest.param({"after": "2"}, [3], id="what changed since"),
        pytest.param({"after": "3"}, [], id="nothing changed since"),
        pytest.param({"limit": "1"}, [3], id="so many"),
    ],
)
def test_rows_can_be_filtered(site: Site, inbox: FixedInbox, parameters: dict[str, str], sequences: list[int]) -> None:
    assert shown(site, **parameters) == sequences


def test_the_cursor_covers_rows_that_filters_hide(site: Site, inbox: FixedInbox) -> None:
    assert site.get("inbox", verdict="failed").json()["cursor"] == 3


def test_an_empty_inbox_keeps_the_cursor(site: Site, inbox: FixedInbox) -> None:
    inbox.kept.clear()
    assert site.get("inbox", after=7).json() == {"rows": [], "cursor": 7, "enabled": True}


@pytest.mark.parametrize(
    "parameters", [{"verdict": "lost"}, {"after": "-1"}, {"after": "x"}, {"limit": "0"}, {"limit": "1001"}]
)
def test_an_invalid_query_is_rejected(site: Site, inbox: FixedInbox, parameters: dict[str, str]) -> None:
    response = site.get("inbox", **parameters)
    assert (response.status_code, response.json()["reason"]) == (400, "bad_request")


def test_without_redis_the_response_reports_the_outage(site: Site, inbox: FixedInbox) -> None:
    inbox.is_down = True
    response = site.get("inbox")
    assert response.status_code == 503
    assert "Redis cannot be reached" in response.json()["message"]


def test_a_tenant_reads_only_its_own_inbox(site: Site, inbox: FixedInbox, settings: Any) -> None:
    settings.INGEST = settings.INGEST.__class__(data_dir=settings.INGEST.data_dir, multitenancy_enabled=True)
    assert site.client.get("/api/v1/inbox", headers={"X-Scope-OrgID": "team-a"}).status_code == 200
    assert site.client.get("/api/v1/inbox", headers={"X-Scope-OrgID": "team-a|team-b"}).status_code == 400
    assert site.client.get("/api/v1/inbox").status_code == 401
    assert inbox.queries == ["team-a"]


def test_every_push_is_recorded_with_its_endpoint_client_and_labels(site: Site) -> None:
    body = pprof(time_ns=site.now_ms * 1_000_000)
    assert site.client.post(
        "/api/v1/profiles?service_name=checkout&__name__=process_cpu",
        body,
        content_type="application/octet-stream",
        headers={"User-Agent": "curl/8.5.0"},
    ).status_code == 200  # fmt: skip
    request = push_pb2.PushRequest()
    series = request.series.add()
    for name, value in LABELS:
        series.labels.add(name=name, value=value)
    series.samples.add(raw_profile=body)
    assert site.call("push.v1.PusherService/Push", request).status_code == 200
    (rest, _), (push, _) = noted(site)
    assert (rest.endpoint, rest.user_agent, rest.verdict) == ("rest", "curl/8.5.0", PushStatus.ACCEPTED)
    assert sorted(rest.labels) == list(LABELS)
    assert (push.endpoint, push.tenant, push.labels) == ("push", "anonymous", LABELS)


def test_a_push_rejected_before_reading_is_recorded_too(site: Site) -> None:
    assert site.client.post(
        "/api/v1/profiles", b"\x1f\x8bnot gzip", content_type="x/y", headers={"Content-Encoding": "gzip"}
    ).status_code == 400  # fmt: skip
    ((cause, count),) = noted(site)
    assert (cause.verdict, cause.reason, cause.labels, count) == (PushStatus.REJECTED, Reason.BAD_GZIP, (), 1)


def test_a_storage_failure_is_recorded_as_a_server_fault(site: Site) -> None:
    site.distributor.script = [ItemResult(0, 0, Outcome.FAILED, Reason.DEADLINE, "too late")]
    assert site.client.post(
        "/api/v1/profiles?service_name=checkout&__name__=a", b"x", content_type="x/y"
    ).status_code == 503  # fmt: skip
    ((cause, _),) = noted(site)
    assert (cause.verdict, cause.reason) == (PushStatus.FAILED, Reason.DEADLINE)


def test_agents_are_listed_with_their_known_issues(site: Site) -> None:
    labels = {
        "otel.scope.name": "com.grafana.pyroscope/nodejs", "otel.scope.version": "0.6.1",
        "process.runtime.version": "24.17.0", "service_name": "cart",
    }  # fmt: skip
    inbox = FixedInbox()
    cause = Cause("anonymous", "push", "node", tuple(labels.items()), PushStatus.ACCEPTED, None, (), ())
    inbox.add(cause, ItemResult(0, 0, Outcome.STORED, samples=7, series_count=1))
    with override(inbox=inbox):
        (finding,) = site.get("inbox/findings").json()["findings"]

    assert (finding["topic"], finding["advice"]) == ("fault", "Upgrade @pyroscope/nodejs to 0.6.2 or later.")
    assert [(one["service_name"], one["version"]) for one in finding["services"]] == [("cart", "0.6.1")]


@pytest.mark.parametrize(("label", "topics"), [("region", ["labels"]), ("version", [])])
def test_services_whose_profiles_name_no_release_are_listed(site: Site, label: str, topics: list[str]) -> None:
    address = f"/api/v1/profiles?service_name=checkout&__name__=process_cpu&{label}=1"
    body = pprof(time_ns=(site.now_ms - 1_000) * 1_000_000)
    assert site.client.post(address, body, content_type="application/octet-stream").status_code == 200
    inbox = FixedInbox()
    cause = Cause("anonymous", "push", "pyroscope-go/1.5.0", LABELS, PushStatus.ACCEPTED, None, (), ())
    inbox.add(cause, ItemResult(0, 0, Outcome.STORED, samples=7, series_count=1))
    with override(inbox=inbox):
        findings = site.get("inbox/findings").json()["findings"]

    assert [one["topic"] for one in findings] == topics
