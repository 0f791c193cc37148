"""The verdict of health in the header of the admin's pages. Only web processes load this module, by name."""

from __future__ import annotations

from django.http import HttpRequest

from ingest.administration.health_status import HealthState
from ingest.wiring.health_status import get_health_watch

#: Colours of django-unfold's labels.
_COLOURS = {
    HealthState.OK: "success",
    HealthState.STARTING: "info",
    HealthState.DEGRADED: "warning",
    HealthState.DOWN: "danger",
}


def label(_request: HttpRequest) -> tuple[str, str]:
    """Return text and colour of the label; the overview has all the words."""
    verdict = get_health_watch().verdict
    return verdict.title, _COLOURS[verdict.state]
