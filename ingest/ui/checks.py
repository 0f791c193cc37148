"""The service page's tab with its checks, and with the changes that they have not reported."""

from typing import Any, TypedDict

from ingest.application.incidents import get_check_status
from ingest.ui.figures import as_datetime
from ingest.ui.service_scope import ServiceScope


class ChecksTab(TypedDict):
    """The context of ``service/checks.html``. Its rows are those of the API, with their times as ``datetime``."""

    lacks_receiver: bool
    receivers_address: str
    checks: list[dict[str, Any]]
    unreported: list[dict[str, Any]]


def checks_tab(scope: ServiceScope) -> ChecksTab:
    """Read the status of a service's checks. The page must be of one tenant."""
    status = get_check_status(scope.page.tenants[0], scope.service.name)
    return {
        "lacks_receiver": status["lacks_receiver"],
        "receivers_address": scope.page.link("/alerts", {}),
        "checks": [check | {"succeeded": as_datetime(check["succeeded_ms"] or 0)} for check in status["checks"]],
        "unreported": [
            change | {"since": as_datetime(change["since_ms"]), "last": as_datetime(change["last_ms"])}
            for change in status["unreported"]
        ],
    }
