"""Converts findings and incidents from and to the formats of version 0.11.

During an upgrade, workers of both versions advance the same incidents. The older one opens a second incident for one
that it cannot decode, and drops the fields that it does not know. So incidents are written in a form that both read.
"""

from __future__ import annotations

import re
from collections import defaultdict
from typing import Any, Final

import msgspec

from ingest.insights.findings.briefs import brief_site
from ingest.insights.findings.causes import Cause, Wait
from ingest.insights.findings.checks import CHECKS
from ingest.insights.findings.scope import CheckResult
from ingest.insights.findings.state import CheckKey, CheckRow
from ingest.insights.findings.thresholds import MIN_WAIT_SHARE
from ingest.insights.incidents.incident import Incident
from ingest.profiles.stacks.call_sites import CallSite

_Document = dict[str, Any]

#: For each kind of finding: its check, whether that runs per service, and the kind of its symptom.
_FINDINGS: Final = {
    "down": ("down", False, "down"),
    "saturated": ("saturation", False, "saturated"),
    "stuck": ("stuck", False, "stuck"),
    "death": ("deaths", False, "dying"),
    "limit": ("limits", True, "limit"),
    "stall": ("stalls", True, ""),
    "memory": ("memory", True, ""),
    "rollback": ("releases", True, ""),
    "load": ("usage", False, ""),
    "silent": ("usage", False, ""),
}
_SYMPTOM_KINDS: Final = ("down", "slow", "stuck", "saturated", "limit", "dying", "failing", "queued")
_CORE_WAIT: Final = "waiting for a core"
_LINE: Final = re.compile(r"(?:(.+?) in )?(.+) \(([^()]+):([0-9]{1,9})\)")


def rows_of_blob(blob: bytes) -> list[CheckRow[Any]]:
    """Split the one record that held a tenant's findings. Return no rows if it is empty or unreadable."""
    try:
        state = msgspec.msgpack.decode(blob, type=_Document)
        types, judged_ms = {check.name: check.state_type for check in CHECKS}, state.get("judged_ms", 0)
        result_of: Any = CheckResult
        return [
            CheckRow(key, msgspec.convert(result, result_of[types[key.check]]), judged_ms, judged_ms)
            for key, result in _results(state).items()
        ]
    except (msgspec.MsgspecError, KeyError):
        return []


def _results(state: _Document) -> dict[CheckKey, _Document]:
    results: dict[CheckKey, _Document] = defaultdict(dict)
    results[CheckKey("services")]["is_urgent"] = True
    results[CheckKey("charts")]["state"] = state.get("charts")
    for name in ("hourly", "stalls", "rollbacks", "limits", "incidents", "outages"):
        for finding in state.get(name, ()):
            check, is_per_service, kind = _FINDINGS[finding["kind"]]
            key = CheckKey(check, finding["subject"].partition("\0")[0] if is_per_service else "")
            results[key].setdefault("findings", []).append(finding | {"condition": _condition(kind, finding)})
    for service, rises in (*state.get("rises", {}).items(), *state.get("ended_rises", {}).items()):
        for rise in rises:
            fields = {
                "release": rise["release"] if rise.get("is_deploy") else "",
                "statement": rise.get("is_statement"),
                "host": rise.get("outlier", ""),
            }
            results[CheckKey("rises", service)].setdefault("state", []).append(rise | {"cause": _cause(rise | fields)})
    for name, release in state.get("releases", {}).items():
        for finding in filter(None, (release.get("finding"), *release.get("further", ()))):
            finding["evidence"] = [entry | {"cause": _cause(entry)} for entry in finding.get("evidence", ())]
        results[CheckKey("releases", release["service"])].setdefault("state", {})[name] = release
    return results


def _condition(kind: str, finding: _Document) -> _Document | None:
    if not kind:
        return None
    return {
        "kind": kind,
        "cause": _cause({"line": finding.get("cause")}),
        "key": finding.get("cause", "") if kind == "stuck" else None,
        "last_ms": finding["since_ms"] if kind == "dying" else 0,
        "is_severe": kind in ("down", "saturated"),
        "is_lasting": kind == "down",
    }


def _cause(fields: _Document) -> Cause:
    """Collect the cause from the fields of a rise, of its evidence or of a symptom."""
    site, detail, failure = fields.get("site") and CallSite(*fields["site"]), fields.get("detail", ""), ""
    if not site and (line := fields.get("line")):
        match = _LINE.fullmatch(line)
        site, failure = (
            (CallSite(match[2], match[3], int(match[4])), match[1]) if match else (CallSite(line, "", 0), "")
        )
    if detail == _CORE_WAIT:
        cause = Cause(wait=Wait.CORE)
    elif failure or fields.get("measure") == "failures":
        cause = Cause.of_failure(site, failure or detail)
    else:
        cause = Cause(site=site, statement=detail) if fields.get("statement") else Cause(site=site, call=detail)
    waited_for = (part["destination"] for part in fields.get("destinations", ()) if part["share"] >= MIN_WAIT_SHARE)
    return msgspec.structs.replace(
        cause,
        destination=fields.get("destination") or next(waited_for, ""),
        wait=Wait.POOL if fields.get("waits_for_pool") else cause.wait,
        outlier=fields.get("host", ""),
        release=fields.get("release", ""),
    )


def decode_incident(data: bytes) -> Incident:
    """Decode an incident that either version has written. Raises msgspec.MsgspecError."""
    document = msgspec.msgpack.decode(data, type=_Document)
    for symptom in document.get("symptoms", ()):
        if "exact_kind" in symptom:
            symptom["kind"] = symptom["exact_kind"]
            continue
        evidence, diagnosis = symptom.get("evidence", {}), symptom.setdefault("diagnosis", {})
        symptom["cause"] = _cause(evidence | {"detail": "", "statement": "", "destinations": ()} | symptom)
        diagnosis["busiest"] = _cause(diagnosis | {"detail": diagnosis.get("statement", "")})
    return msgspec.convert(document, Incident)


def encode_incident(incident: Incident) -> bytes:
    """Encode an incident, and add the fields that version 0.11 reads in place of each cause."""
    document = msgspec.to_builtins(incident)
    for symptom, fields in zip(incident.symptoms, document["symptoms"], strict=True):
        cause, busiest, is_death = symptom.cause, symptom.diagnosis.busiest, symptom.kind in ("down", "dying")
        fields.update(
            kind=symptom.kind if symptom.kind in _SYMPTOM_KINDS else "failing" if symptom.is_severe else "slow",
            exact_kind=symptom.kind,
            line=cause.brief_ending if is_death else brief_site(cause.site),
            detail="" if is_death else _CORE_WAIT if cause.wait is Wait.CORE else cause.operation,
            destination=cause.destination,
            statement=cause.statement,
            waits_for_pool=symptom.waits_for_pool,
        )
        fields.get("evidence", {}).update(site=cause.site, host=cause.outlier, release=cause.release)
        fields.get("diagnosis", {}).update(
            site=busiest.site, destination=busiest.destination, statement=busiest.statement
        )
    return msgspec.msgpack.encode(document)
