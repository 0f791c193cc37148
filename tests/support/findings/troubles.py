"""Findings of a small shop, and a tracker of incidents that needs no profiles."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from msgspec.structs import replace

from ingest.insights.findings.causes import Cause
from ingest.insights.findings.findings import Condition, Evidence, Finding
from ingest.insights.findings.kinds import FindingKind, SymptomKind
from ingest.insights.incidents.incident import Incident
from ingest.insights.incidents.symptoms import Diagnosis, Symptom, symptoms_of
from ingest.insights.incidents.tracking import track
from ingest.profiles.calls import Handler
from phlareweb.common.calls.measures import Measure
from phlareweb.common.profiles.call_sites import CallSite

MINUTE_MS = 60_000
START_MS = 1_700_054_220_000  #: 13:17 UTC
LINKS = {"10.0.0.1:80": "inventory", "10.0.0.2:80": "orders"}


def rise(service: str, route: str, minutes: float = 5, calls: str = "", sql: str = "", **fields: Any) -> Finding:
    """Return a slowdown from 28 to 798 ms that was last seen ``minutes`` after its start."""
    since_ms = fields.setdefault("since_ms", START_MS)
    cause = Cause(
        site=CallSite(route.strip("/"), f"/srv/{service}.py", 17), call=calls, statement=sql, destination=calls
    )
    defaults = {
        "handler": Handler("route", route, "GET"),
        "measure": Measure.DURATION,
        "before": 28e6,
        "after": 798e6,
        "last_ms": since_ms + round(minutes * MINUTE_MS),
        "baseline_ms": (since_ms - 30 * MINUTE_MS, since_ms),
        "cause": replace(cause, **{name: fields.pop(name) for name in Cause.__struct_fields__ if name in fields}),
    }
    is_lasting = defaults["last_ms"] - fields.get("episode_ms", since_ms) > 4 * MINUTE_MS
    evidence = Evidence(**defaults | fields, is_lasting=is_lasting)
    subject, text = f"{service} {route} {evidence.measure}", f"{service} got slower."
    return Finding(kind=FindingKind.RISE, subject=subject, service=service, text=text, path="/", evidence=(evidence,))


def outage(kind: FindingKind, service: str, since_ms: int = START_MS, route: str = "", **cause: Any) -> Finding:
    """Return a finding that has no evidence, such as a death."""
    handlers = (Handler("route", route, "GET"),) if route else ()
    texts = {"text": "", "path": "/service?service=x", "title": kind.value}
    condition = Condition(
        kind=SymptomKind.DYING if kind is FindingKind.DEATH else SymptomKind(kind),
        cause=Cause(**{"site": CallSite("main", "app.py", 1), **cause}),
        last_ms=since_ms if kind is FindingKind.DEATH else 0,
        is_severe=kind in (FindingKind.DOWN, FindingKind.SATURATED),
        is_lasting=kind is FindingKind.DOWN,
    )
    return Finding(
        kind=kind,
        subject=service,
        service=service,
        since_ms=since_ms,
        handlers=handlers,
        is_failing=True,
        condition=condition,
        **texts,
    )


def cascade(minutes: float, since_ms: int = START_MS) -> list[Finding]:
    """Return a slow statement in the inventory, after two routes of the gateway that wait for it."""
    return [
        *(rise("gateway", route, minutes, calls="10.0.0.1:80", since_ms=since_ms) for route in ("/a", "/b")),
        rise("inventory", "/price", minutes, sql="SELECT current_price(?)", since_ms=since_ms),
    ]


def linked(findings: Iterable[Finding], now_ms: int = START_MS) -> list[Symptom]:
    return [
        replace(symptom, callee=LINKS.get(symptom.cause.destination, ""), diagnosis=Diagnosis(read_ms=now_ms))
        for symptom in symptoms_of(findings, now_ms)
    ]


def notifications(checks: Iterable[tuple[int, Sequence[Finding]]]) -> Iterator[tuple[int, Incident]]:
    """Yield the time and the incident of each message. After the last check, there are no findings."""
    by_time, incidents = dict(checks), list[Incident]()
    for now_ms in range(min(by_time, default=0), max(by_time, default=0) + 60 * MINUTE_MS, MINUTE_MS):
        if not incidents and now_ms not in by_time:
            continue
        known = [incident for incident in incidents if not 0 < incident.closed_ms < now_ms - 30 * MINUTE_MS]
        incidents = track(known, linked(by_time.get(now_ms, ()), now_ms), lambda _: True, now_ms)
        fired = (incident for incident in incidents if incident.fired_ms)
        yield from (
            (now_ms, incident)
            for incident in fired
            if now_ms in (incident.fired_ms, *incident.escalations_ms, incident.closed_ms)
        )
