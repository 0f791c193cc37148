"""Collects what profilers have lost, for ``phlare doctor``."""

from __future__ import annotations

from phlareweb.agent.delivery import losses
from phlareweb.agent.delivery.journal import count_killed_uploaders
from phlareweb.agent.delivery.losses import Loss, LossLedger
from phlareweb.cli.server import Server
from phlareweb.common.profiles.call_types import PROFILER_LOSSES
from phlareweb.common.text.losses import KILLED_UPLOADER

_CAUSES = (losses.SPOOL_FULL, losses.EXPIRED, losses.REJECTED, losses.NO_SPOOL, KILLED_UPLOADER)


def local_losses() -> list[str]:
    """Describe this user's losses that no server knows of yet."""
    ledger = LossLedger(losses.records_folder())
    count_killed_uploaders(losses.records_folder(), ledger)
    return losses.loss_lines(ledger.unreported())


def reported_losses(server: Server) -> list[str]:
    """Describe the losses that a server has been sent in the last day."""
    found: list[Loss] = []
    for cause in _CAUSES:
        if times := _totals(server, PROFILER_LOSSES[0].id, cause):
            runs, gaps_ns = (_totals(server, kind.id, cause) for kind in PROFILER_LOSSES[1:])
            found += [Loss("", name, cause, times[name], runs.get(name, 0), gaps_ns.get(name, 0)) for name in times]
    return losses.loss_lines(found)


def _totals(server: Server, profile_type: str, cause: str) -> dict[str, int]:
    """Return the sums by service that are not 0."""
    query = {"query": "{}", "profile_type": profile_type, "from": "now-1d", "step": "1h", "group_by": "service_name"}
    response = server.request("GET", "/api/v1/timeline", [*query.items(), ("function", cause)])
    listed = response.document().get("series", []) if response.status == 200 else []
    totals = {series["labels"].get("service_name", ""): round(sum(series["values"])) for series in listed}
    return {service: total for service, total in totals.items() if total}
