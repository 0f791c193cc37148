"""Converts the findings that were stored in one record per tenant, and the incidents whose symptoms had no cause.

It works on plain dictionaries, so that later changes of the classes do not affect it.
"""

import re
import time
from collections import defaultdict
from contextlib import suppress
from typing import Any

import msgspec
import xxhash
from django.apps.registry import Apps
from django.db import migrations

_Document = dict[str, Any]
#: A check's name, its service, and whether it covers staging.
_CheckKey = tuple[str, str, bool]

#: For each kind of finding: its check, whether that runs per service, and the kind of its symptom.
_FINDINGS = {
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
_CORE_WAIT = "waiting for a core"
_LINE = re.compile(r"(?:(.+?) in )?(.+) \(([^()]+):([0-9]{1,9})\)")
#: A destination with this share of the added time is the cause.
_MIN_WAIT_SHARE = 0.5
#: Older findings are of tenants that have stopped sending, and may quote profiles that have expired.
_MAX_AGE_MS = 7 * 86_400_000
#: What a damaged document raises. It must not stop the upgrade, and was ignored before.
_DAMAGE = (msgspec.MsgspecError, AttributeError, KeyError, TypeError)


def convert_findings(apps: Apps, now_ms: int) -> None:
    """Split each tenant's record into one row per check, unless its checks have run since."""
    tenants, checks = apps.get_model("ingest", "AttentionRecord"), apps.get_model("ingest", "CheckRecord")
    for record in tenants.objects.exclude(state=b""):
        if not checks.objects.filter(tenant=record.tenant).exists():
            with suppress(*_DAMAGE):
                rows = _check_rows(msgspec.msgpack.decode(bytes(record.state), type=_Document), now_ms)
                checks.objects.bulk_create(checks(tenant=record.tenant, **row) for row in rows)
    tenants.objects.update(state=b"")


def convert_incidents(apps: Apps) -> None:
    """Give a cause to each symptom that has none."""
    incidents = apps.get_model("ingest", "IncidentRecord").objects
    for row_id in list(incidents.values_list("id", flat=True)):
        row = incidents.filter(id=row_id)
        with suppress(*_DAMAGE):
            stored = bytes(row.values_list("document", flat=True).first())
            document = msgspec.msgpack.decode(stored, type=_Document)
            symptoms = [symptom for symptom in document["symptoms"] if "exact_kind" not in symptom]
            for symptom in symptoms:
                _add_causes(symptom)
            if symptoms:
                row.filter(document=stored).update(document=msgspec.msgpack.encode(document))


def _add_causes(symptom: _Document) -> None:
    evidence, diagnosis = symptom.get("evidence", {}), symptom.setdefault("diagnosis", {})
    symptom["cause"] = _cause(evidence | {"detail": "", "statement": "", "destinations": ()} | symptom)
    symptom["exact_kind"] = symptom["kind"]
    diagnosis["busiest"] = _cause(diagnosis | {"detail": diagnosis.get("statement", "")})


def _check_rows(state: _Document, now_ms: int) -> list[_Document]:
    """Return the columns of each check's row."""
    judged_ms = state.get("judged_ms", 0)
    if judged_ms < now_ms - _MAX_AGE_MS:
        return []
    times = {"tried_ms": judged_ms, "succeeded_ms": judged_ms}
    return [
        {
            "name": key[0],
            "subject": xxhash.xxh3_64_hexdigest(msgspec.msgpack.encode(key)),
            "tried_ms": judged_ms,
            "document": msgspec.msgpack.encode({"key": key, "result": result, **times}),
        }
        for key, result in _results(state).items()
    ]


def _results(state: _Document) -> dict[_CheckKey, _Document]:
    results: dict[_CheckKey, _Document] = defaultdict(dict)
    results["services", "", False]["is_urgent"] = True
    results["charts", "", False]["state"] = state.get("charts")
    for name in ("hourly", "stalls", "rollbacks", "limits", "incidents", "outages"):
        for finding in state.get(name, ()):
            check, is_per_service, kind = _FINDINGS[finding["kind"]]
            key = check, finding["subject"].partition("\0")[0] if is_per_service else "", False
            results[key].setdefault("findings", []).append(finding | {"condition": _condition(kind, finding)})
    for service, rises in (*state.get("rises", {}).items(), *state.get("ended_rises", {}).items()):
        for rise in rises:
            fields = {
                "release": rise["release"] if rise.get("is_deploy") else "",
                "statement": rise.get("is_statement"),
                "host": rise.get("outlier", ""),
            }
            results["rises", service, False].setdefault("state", []).append(rise | {"cause": _cause(rise | fields)})
    for name, release in state.get("releases", {}).items():
        for finding in filter(None, (release.get("finding"), *release.get("further", ()))):
            finding["evidence"] = [entry | {"cause": _cause(entry)} for entry in finding.get("evidence", ())]
        results["releases", release["service"], False].setdefault("state", {})[name] = release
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


def _cause(fields: _Document) -> _Document:
    """Collect the cause from the fields of a rise, of its evidence or of a symptom."""
    site, detail, failure = fields.get("site") or None, fields.get("detail", ""), ""
    if not site and (line := fields.get("line")):
        match = _LINE.fullmatch(line)
        site, failure = ((match[2], match[3], int(match[4])), match[1]) if match else ((line, "", 0), "")
    if detail == _CORE_WAIT:
        cause = {"wait": "a core"}
    elif failure or fields.get("measure") == "failures":
        frame = failure or detail
        is_exception = all(part.isidentifier() for part in frame.split("."))
        cause = {"site": site, "exception" if is_exception else "ending": frame, "is_memory": frame == "MemoryError"}
    else:
        cause = {"site": site, "statement" if fields.get("statement") else "call": detail}
    if fields.get("waits_for_pool"):
        cause["wait"] = "a database connection"
    waited_for = (part["destination"] for part in fields.get("destinations", ()) if part["share"] >= _MIN_WAIT_SHARE)
    return cause | {
        "destination": fields.get("destination") or next(waited_for, ""),
        "outlier": fields.get("host", ""),
        "release": fields.get("release", ""),
    }


def convert(apps: Apps, _editor: object) -> None:
    convert_findings(apps, time.time_ns() // 1_000_000)
    convert_incidents(apps)


class Migration(migrations.Migration):
    dependencies = [("ingest", "0041_token_owners")]

    operations = [migrations.RunPython(convert, migrations.RunPython.noop)]
