"""The health status label in the admin header. It is imported lazily, and only by web processes."""

from django.http import HttpRequest

from ingest.application.health_status import get_health_watch
from ingest.operations.health_status import HealthState

#: Colours of django-unfold's labels.
_COLOURS = {
    HealthState.OK: "success",
    HealthState.STARTING: "info",
    HealthState.DEGRADED: "warning",
    HealthState.DOWN: "danger",
}


def label(_request: HttpRequest) -> tuple[str, str]:
    """Return the label's text and colour. The overview page shows the details."""
    verdict = get_health_watch().verdict
    return verdict.title, _COLOURS[verdict.state]
