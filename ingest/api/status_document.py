"""The status of the installation and its components, as a JSON document and as plain text."""

import platform
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict
from typing import Any

from django.conf import settings
from django.db import DatabaseError

from ingest.application.disks import current_disk_forecasts
from ingest.application.health import all_components
from ingest.application.health_status import get_health_watch, uptime_seconds
from ingest.operations.disk_forecast import DiskForecast, advice_for
from ingest.operations.facts import Service
from ingest.operations.health import Component, Health, worst
from ingest.operations.health_status import HealthState
from phlareweb.common.text.units import elapsed

TEXT_COLUMNS = ("name", "kind", "health", "latency", "detail")
#: Maps the overall state to a component health. Components have no "degraded" state.
_HEALTH = {
    HealthState.OK: Health.OK,
    HealthState.STARTING: Health.CHANGING,
    HealthState.DEGRADED: Health.CHANGING,
    HealthState.DOWN: Health.DOWN,
}


def status_document() -> dict[str, Any]:
    """Return the version, this process's uptime and the health of every component. Blocks for a few seconds at most."""
    web = Component("web", "process", Health.OK, None, f"this process, {settings.BIND}")
    components = [web, *all_components()]
    verdict, disks = get_health_watch().verdict, _disk_forecasts(components)
    return {
        "version": settings.VERSION,
        "python_version": platform.python_version(),
        "now_ms": time.time_ns() // 1_000_000,
        "uptime_seconds": uptime_seconds(),
        "health": worst([_HEALTH[verdict.state], *(component.health for component in components)]).value,
        "verdict": verdict.as_json(),
        "components": [asdict(component) for component in components],
        "duties": [{**asdict(status), "state": status.state} for status in get_health_watch().facts.duties],
        "disks": [asdict(disk) | {"days_left": disk.days_left, "summary": disk.summary} for disk in disks],
        "disk_advice": advice_for(disks),
        "own_metrics_tenant": settings.INGEST.own_metrics_tenant,
        "configuration": [
            {"name": setting.name, "value": setting.value, "default": setting.default, "is_set": setting.is_set}
            for setting in settings.PHLARE_ENVIRONMENT.in_force()
        ],
    }


def _disk_forecasts(components: Sequence[Component]) -> list[DiskForecast]:
    """Return no forecasts if the database has just failed its check, because reading them could hang."""
    if any(part.name == Service.DATABASE and part.health in (Health.OK, Health.SLOW) for part in components):
        with suppress(DatabaseError):
            return current_disk_forecasts()
    return []


def status_text(document: Mapping[str, Any]) -> str:
    """Format the status document as columns for a terminal. The configuration is omitted."""
    rows = [TEXT_COLUMNS, *(_cells(component) for component in document["components"])]
    widths = [max(len(row[column]) for row in rows) for column in range(len(TEXT_COLUMNS) - 1)]
    lines = [
        f"phlareweb {document['version']}, {document['health']}, up {document['uptime_seconds']:.0f} s",
        *document["verdict"]["lines"],
        *("  ".join([*(cell.ljust(width) for cell, width in zip(row, widths, strict=False)), row[-1]]) for row in rows),
        *map(_duty_line, document["duties"]),
        *(f"disk of {disk['name']}: {disk['summary']}" for disk in document["disks"]),
        *filter(None, [document["disk_advice"]]),
    ]
    return "".join(f"{line.rstrip()}\n" for line in lines)


def _cells(entry: Mapping[str, Any]) -> tuple[str, ...]:
    latency = "" if entry["latency_ms"] is None else f"{entry['latency_ms']:.1f} ms"
    return (entry["name"], entry["kind"], entry["health"], latency, entry["detail"])


def _duty_line(duty: Mapping[str, Any]) -> str:
    name = f"{duty['duty']} of {duty['ingester']}" if duty["ingester"] else duty["duty"]
    age_seconds = duty["success_age_seconds"]
    success = "no success on record" if age_seconds is None else f"last success {elapsed(int(age_seconds))} ago"
    return f"duty {name}: {duty['state']}, {success}, deadline {elapsed(int(duty['deadline_seconds']))}"
