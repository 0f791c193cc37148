"""``phlare doctor``: sends a test profile through every component, and reports the first failure with advice."""

from __future__ import annotations

import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import asdict, dataclass
from email.utils import parsedate_to_datetime
from enum import StrEnum
from typing import Any

import click

from phlareweb.cli import forks
from phlareweb.cli.context import Context, TokenType, server_options
from phlareweb.cli.lost_profiles import local_losses, reported_losses
from phlareweb.cli.output import print_json, printable
from phlareweb.cli.server import RejectedError, Server, ServerResponse, ServerUnreachableError
from phlareweb.common.proto import profile_pb2, push_pb2, types_pb2
from phlareweb.common.text.fork_advice import IN_EACH_FORK
from phlareweb.common.text.profiler_cost import COST_FRAMES, NOT_INCLUDED, describe_cost
from phlareweb.common.text.units import counted
from phlareweb.host import local_servers

SERVICE = "phlare-doctor"
PROFILE_TYPE = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
_COST_TYPE = "profiler_cost:used:nanoseconds::"
#: How long to wait for a stored profile to appear in query results.
VISIBLE_SECONDS = 10.0
#: How long to wait for a block to reach the bucket after a flush.
UPLOAD_SECONDS = 60.0
#: The clock offsets that cause a warning and a failure. By default, the server rejects profiles beyond the latter.
CLOCK_WARN_SECONDS = 30.0
CLOCK_FAIL_SECONDS = 600.0

_ADVICE_BY_REASON = {
    "unauthenticated": "Set an API token with --token or PHLARE_TOKEN; `phlare tokens create` creates one.",
    "forbidden": "The token lacks the required scope or belongs to another tenant. Use another token.",
    "missing_tenant": "Multi-tenancy is on: set the tenant with --tenant or PHLARE_TENANT.",
    "bad_tenant": "A tenant id consists of letters, digits and !-_.*'().",
    "deadline": (
        "Ingesters did not confirm the push in time. Use /ring and `phlareweb queues` to find slow or "
        "unavailable ingesters."
    ),
    "ingester_unavailable": "Too few ingesters accept writes: see /ring.",
    "redis_full": "Redis is nearly full, because an ingester is unavailable or too slow; see `phlareweb queues`.",
    "rate_limited": "The ingestion rate limit is exceeded. Wait, or raise the limit; see `phlare limits`.",
    "series_limit": "There are too many series: look for a label with many values; see `phlare limits`.",
    "not_in_ingestion_window": "The clocks of this machine and the server differ: synchronise them.",
}


#: Maximum number of services listed per finding. The inbox shows all of them.
_SHOWN_SERVICES = 5


class CheckStatus(StrEnum):
    """The status of one check."""

    OK = "ok"
    WARNING = "warning"
    NOTE = "note"  #: not an error, but may explain missing data
    FAILED = "failed"
    SKIPPED = "skipped"


@dataclass(frozen=True, slots=True)
class CheckResult:
    """Result of one check."""

    hop: str
    verdict: CheckStatus
    message: str
    advice: str = ""
    milliseconds: int = 0


@click.command()
@click.option("--flush", is_flag=True, help="Also flush the ingesters and read from the bucket.")
@click.option(
    "--admin-token",
    envvar="PHLARE_ADMIN_TOKEN",
    default="",
    type=TokenType(),
    help="Admin token, needed for --flush. Found automatically if you started the server on this machine with `up`.",
)
@server_options
def doctor(context: Context, flush: bool, admin_token: str) -> None:
    """Send a test profile through every component and report the first that fails, with a fix.

    The profile is stored for the service phlare-doctor; nothing else is left behind.
    """
    results = []
    server = context.server(timeout_seconds=UPLOAD_SECONDS + 10)
    token = (admin_token or local_servers.admin_token(server.url)) if flush else ""
    for finding in examine(server, token):
        results.append(finding)
        if not context.as_json:
            _show(finding)
    if context.as_json:
        print_json({"healthy": _is_healthy(results), "findings": [asdict(finding) for finding in results]})
    if not _is_healthy(results):
        raise SystemExit(1)


def examine(server: Server, admin_token: str) -> Iterator[CheckResult]:
    """Run the checks in the order in which a profile passes through the components. Stop at the first failure."""
    for line in local_losses():  # first, because an unavailable server is their likeliest cause
        yield CheckResult("losses", CheckStatus.WARNING, f"on this machine, {line}", "No server has this count yet.")
    profile = _TestProfile(time.time_ns())
    steps: list[tuple[str, Callable[[], CheckResult]]] = [
        ("server", lambda: _server(server)),
        ("ready", lambda: _ready(server)),
        ("access", lambda: _access(server)),
        ("ring", lambda: _ring(server)),
        ("push", lambda: _push(server, profile)),
        ("agent push", lambda: _push_as_agents(server, profile)),
        ("read from ingesters", lambda: _read(server, profile, "read from ingesters")),
        ("bucket", lambda: _bucket(server, profile, admin_token)),
    ]
    for hop, step in steps:
        started = time.perf_counter()
        try:
            finding = step()
        except (RejectedError, ServerUnreachableError) as error:
            finding = CheckResult(hop, CheckStatus.FAILED, error.message, _advice(server, error, hop))
        milliseconds = round((time.perf_counter() - started) * 1000)
        yield CheckResult(finding.hop, finding.verdict, finding.message, finding.advice, milliseconds)
        if finding.verdict is CheckStatus.FAILED:
            return
    response = server.request("GET", "/api/v1/inbox/findings")
    yield from judge_data(response.document().get("findings", []) if response.status == 200 else [])
    response = server.request("GET", "/api/v1/limits/labels", [("partial", "true")])
    yield from judge_labels(response.document() if response.status == 200 else {})
    for line in reported_losses(server):
        yield CheckResult("losses", CheckStatus.WARNING, f"reported in the last day: {line}")
    yield from profiler_costs(server)
    yield from unseen_forks()


class _TestProfile:
    """A test profile, identified by its unique timestamp and value."""

    def __init__(self, now_ns: int) -> None:
        self.time_ms = now_ns // 1_000_000
        self.value = 1_000_000 + now_ns // 1_000 % 1_000_000
        self.pprof = _pprof(self.time_ms * 1_000_000, self.value)


def _pprof(time_ns: int, value: int) -> bytes:
    strings = ["", "cpu", "nanoseconds", "phlare_doctor", "synthetic_work"]
    profile = profile_pb2.Profile(
        string_table=strings,
        time_nanos=time_ns,
        duration_nanos=1_000_000_000,
        period=10_000_000,
        period_type=profile_pb2.ValueType(type=1, unit=2),
        sample_type=[profile_pb2.ValueType(type=1, unit=2)],
        function=[profile_pb2.Function(id=1, name=3), profile_pb2.Function(id=2, name=4)],
        location=[profile_pb2.Location(id=number, line=[profile_pb2.Line(function_id=number)]) for number in (1, 2)],
        sample=[profile_pb2.Sample(location_id=[2, 1], value=[value])],
    )
    return profile.SerializeToString()


def _server(server: Server) -> CheckResult:
    response = server.request("GET", "/api/v1/status/buildinfo")
    version = response.document().get("data", {}).get("version") if response.status == 200 else None
    if not isinstance(version, str):
        return CheckResult(
            "server",
            CheckStatus.FAILED,
            f"{server.url} responds with status {response.status} but is not a phlareweb server.",
            "Check the address.",
        )
    return judge_clock(f"phlareweb {version} at {server.url}", _offset_seconds(response))


def judge_clock(who: str, offset_seconds: float | None) -> CheckResult:
    """Check the offset between the server's clock and the local clock."""
    if offset_seconds is None or abs(offset_seconds) < CLOCK_WARN_SECONDS:
        return CheckResult("server", CheckStatus.OK, who)
    message = f"{who}; the server's clock and the local clock differ by {abs(offset_seconds):.0f} s"
    if abs(offset_seconds) < CLOCK_FAIL_SECONDS:
        return CheckResult(
            "server",
            CheckStatus.WARNING,
            message,
            "Synchronise both clocks with NTP, because the timestamps of profiles come from the sender's clock.",
        )
    return CheckResult(
        "server",
        CheckStatus.FAILED,
        message,
        "Profiles from this machine are rejected as too new or too old. Correct this machine's clock.",
    )


def _offset_seconds(response: ServerResponse) -> float | None:
    try:
        return parsedate_to_datetime(response.headers["date"]).timestamp() - time.time()
    except (KeyError, TypeError, ValueError):
        return None


def _ready(server: Server) -> CheckResult:
    response = server.request("GET", "/ready")
    lines = response.body[:2000].decode("utf-8", "replace").strip().splitlines()
    if response.status != 200:
        return CheckResult("ready", CheckStatus.FAILED, lines[0] if lines else "", " ".join(lines[1:]))
    if len(lines) > 1:  # "ready", followed by warnings
        return CheckResult("ready", CheckStatus.WARNING, lines[1], " ".join(lines[2:]))
    return CheckResult("ready", CheckStatus.OK, "takes pushes")


def _advice(server: Server, error: RejectedError | ServerUnreachableError, hop: str) -> str:
    """Return advice for a failed check, based on the error's reason and the server's readiness message."""
    if not isinstance(error, RejectedError):
        return ""
    # Queries use this reason for any unavailable component, including the database. Their message names it.
    is_of_query = error.reason == "ingester_unavailable" and not hop.endswith("push")
    meaning = "" if is_of_query else _ADVICE_BY_REASON.get(error.reason, "")
    return " ".join(filter(None, (meaning, _ready(server).advice)))


def _access(server: Server) -> CheckResult:
    # Accept a partial result: the push check tests the ingesters.
    types = server.get("/api/v1/profile-types", [("partial", "true")]).get("profile_types", [])
    return CheckResult("access", CheckStatus.OK, f"may query; {len(types)} profile types in the last hour")


def _ring(server: Server) -> CheckResult:
    response = server.request("GET", "/api/v1/ring")
    if response.status in (401, 403):
        return CheckResult("ring", CheckStatus.SKIPPED, "only operators can see the ring")
    if response.status != 200:
        raise response.rejection
    members = response.document().get("instances", [])
    unavailable = [member["id"] for member in members if not _accepts_writes(member)]
    if not members:
        return CheckResult(
            "ring", CheckStatus.FAILED, "no ingester has joined", "Start ingesters; see docs/how-to/deployment.md."
        )
    message = f"{len(members) - len(unavailable)} of {len(members)} ingesters accept writes"
    if unavailable:
        return CheckResult(
            "ring", CheckStatus.WARNING, f"{message}; not {', '.join(unavailable[:5])}", "See /ring for the reasons."
        )
    return CheckResult("ring", CheckStatus.OK, message)


def _accepts_writes(member: Mapping[str, Any]) -> bool:
    """Return whether an ingester is writable in the ring and reports no problem with writes."""
    status = member.get("status", {})
    rejects = member.get("read_only") or status.get("read_only") or status.get("queue_problem")
    return bool(member.get("writable")) and not rejects


def _push(server: Server, profile: _TestProfile) -> CheckResult:
    parameters = [("service_name", SERVICE), ("__name__", "process_cpu")]
    response = server.request("POST", "/api/v1/profiles", parameters, profile.pprof)
    if response.status != 200:
        raise response.rejection
    stored = response.document().get("stored", [])
    if not stored:
        return CheckResult(
            "push",
            CheckStatus.FAILED,
            "accepted, but nothing was stored",
            "A relabelling rule may have dropped the test profile.",
        )
    return CheckResult("push", CheckStatus.OK, "written to the WALs of a quorum of ingesters")


def _push_as_agents(server: Server, profile: _TestProfile) -> CheckResult:
    """Push the test profile again, through the endpoint that agents use.

    The server must accept the push and deduplicate the profile.
    """
    labels = [
        types_pb2.LabelPair(name="__name__", value="process_cpu"),
        types_pb2.LabelPair(name="service_name", value=SERVICE),
    ]
    series = push_pb2.RawProfileSeries(labels=labels, samples=[push_pb2.RawSample(raw_profile=profile.pprof)])
    body = push_pb2.PushRequest(series=[series]).SerializeToString()
    response = server.request(
        "POST", "/push.v1.PusherService/Push", body=body, headers={"Content-Type": "application/proto"}
    )
    if response.status != 200:
        raise response.rejection
    return CheckResult("agent push", CheckStatus.OK, "accepted")


def _read(server: Server, profile: _TestProfile, hop: str) -> CheckResult:
    parameters = [
        ("query", f'{{service_name="{SERVICE}"}}'), ("profile_type", PROFILE_TYPE),
        ("from", str(profile.time_ms)), ("until", str(profile.time_ms)),
    ]  # fmt: skip
    deadline = time.monotonic() + VISIBLE_SECONDS
    while True:
        graph = server.get("/api/v1/flamegraph", parameters)
        if graph.get("total") == profile.value or time.monotonic() > deadline:
            return judge_reading(hop, graph, profile.value)
        time.sleep(0.2)


def judge_reading(hop: str, graph: dict[str, object], value: int) -> CheckResult:
    """Check that the total of the test profile's flame graph equals ``value``."""
    total, sources = graph.get("total"), graph.get("sources")
    missing = sources.get("missing", []) if isinstance(sources, dict) else []
    unavailable = ", ".join(str(source.get("name")) for source in missing[:5])
    if total != value:
        count = "is missing" if not total else f"has the total {total} and not the expected {value}"
        advice = f"No response from: {unavailable}." if unavailable else "See the log of the web server."
        return CheckResult(hop, CheckStatus.FAILED, f"the profile {count}", advice)
    if unavailable:
        return CheckResult(
            hop, CheckStatus.WARNING, f"counted once, although {unavailable} did not respond", "See /ring."
        )
    return CheckResult(hop, CheckStatus.OK, "counted once although it was sent twice")


def _bucket(server: Server, profile: _TestProfile, admin_token: str) -> CheckResult:
    if not admin_token:
        return CheckResult(
            "bucket",
            CheckStatus.SKIPPED,
            "skipped: use --flush to check the bucket (from another machine, also pass --admin-token)",
        )
    headers = {"Authorization": f"Bearer {admin_token}"}
    members = server.request("GET", "/api/v1/ring", headers=headers).document().get("instances", [])
    for member in members:
        if member.get("writable"):
            path = f"/api/v1/ring/instances/{member['id']}/flush"
            response = server.request("POST", path, [("wait", "true")], headers=headers)
            if response.status not in (200, 202):
                raise response.rejection
    finding = _read(server, profile, "bucket")
    if finding.verdict is CheckStatus.FAILED:
        return finding
    return CheckResult("bucket", finding.verdict, f"uploaded; {finding.message}", finding.advice)


def _is_healthy(found: list[CheckResult]) -> bool:
    return all(finding.verdict is not CheckStatus.FAILED for finding in found)


def judge_data(findings: list[dict[str, Any]]) -> Iterator[CheckResult]:
    """Yield a warning or a note for each problem that the push inbox has found in accepted profiles."""
    for finding in findings:
        names = list(dict.fromkeys(service["service_name"] for service in finding["services"]))
        rest = len(names) - _SHOWN_SERVICES
        services = ", ".join(names[:_SHOWN_SERVICES]) + (f" and {rest} more" if rest > 0 else "")
        verdict = CheckStatus.WARNING if finding["topic"] == "fault" else CheckStatus.NOTE
        yield CheckResult("agents", verdict, f"{finding['title']}: {services}", finding["advice"])


def judge_labels(document: Mapping[str, Any]) -> Iterator[CheckResult]:
    """Yield a warning for each of the sample labels with the most values."""
    for row in document.get("labels", [])[:_SHOWN_SERVICES]:
        senders = f" ({', '.join(row['senders'])})" if row["senders"] else ""
        message = (
            f"{row['service_name']}{senders} sends at least {row['min_values']} values of the label {row['label']}"
        )
        yield CheckResult("labels", CheckStatus.WARNING, message, document["advice"])


def profiler_costs(server: Server) -> Iterator[CheckResult]:
    """Yield what ``phlare run`` has cost in the last 15 minutes, for the services with the most CPU time."""
    cpu_ns: defaultdict[str, Counter[str]] = defaultdict(Counter)
    query = {"query": "{}", "profile_type": _COST_TYPE, "from": "now-15m", "step": "1m", "group_by": "service_name"}
    for frame in COST_FRAMES:
        response = server.request("GET", "/api/v1/timeline", [*query.items(), ("function", frame)])
        if response.status != 200:
            return
        for series in response.document().get("series", []):
            cpu_ns[series["labels"].get("service_name", "")][frame] += int(sum(series["values"]))
    shown = sorted(cpu_ns, key=lambda service: -cpu_ns[service].total())[:_SHOWN_SERVICES]
    for service in shown:
        message = f"{service}, last 15 minutes: {describe_cost(cpu_ns[service])}"
        yield CheckResult("profiler", CheckStatus.NOTE, message, NOT_INCLUDED if service == shown[-1] else "")


def unseen_forks() -> Iterator[CheckResult]:
    """Yield a warning for each local program whose agent does not profile its forked children."""
    for group in forks.without_sampler(forks.profiled_processes()):
        yield CheckResult(
            "this machine",
            CheckStatus.WARNING,
            f"{group.program}: process {group.parent} is profiled, and {counted(group.count, 'fork')} of it that used "
            f"{group.cpu_ns / 1e9:.0f} s of CPU time are not",
            f"{IN_EACH_FORK} `phlare attach {group.parent} --children` shows all of them now.",
        )


_MARKS = {
    CheckStatus.OK: ("ok", "green"),
    CheckStatus.WARNING: ("look", "yellow"),
    CheckStatus.NOTE: ("note", None),
    CheckStatus.FAILED: ("FAILED", "red"),
    CheckStatus.SKIPPED: ("-", None),
}


def _show(finding: CheckResult) -> None:
    mark, colour = _MARKS[finding.verdict]
    shown = f"{finding.hop:<20} {printable(finding.message)} ({finding.milliseconds} ms)"
    click.echo(f"{click.style(f'{mark:<7}', fg=colour)} {shown}")
    if finding.advice:
        click.echo(f"{'':<29}{printable(finding.advice)}")
