"""The overview page of the admin: ring, tenants, rejected profiles, storage and recent activity.

This module is imported lazily, and only by web processes. Sections that the user may not view are not queried.
"""

import time
from collections import Counter
from dataclasses import dataclass
from typing import Any

from django.conf import settings
from django.db.models import Count, Max, Q, Sum
from django.db.models.functions import Now
from django.http import HttpRequest

from ingest.adapters.write_path.redis_inbox import RETAINED_HOURS
from ingest.api.metrics import discarded_profiles
from ingest.application.disks import current_disk_forecasts
from ingest.application.health_status import get_health_watch
from ingest.maintenance.retention.plan import BlockState
from ingest.models import ApiToken, AuditEntry, BlockRecord, MetricBlockRecord, Tenant
from ingest.operations.disk_forecast import advice_for
from ingest.querier.types import UnavailableError
from ingest.ui.admin.navigation import list_url
from ingest.ui.admin.time_fields import local_time, local_time_ns
from ingest.wiring.inbox import get_inbox
from ingest.wiring.processes import get_ring_view
from phlareweb.common.text.units import format_duration, quantity
from phlareweb.common.time_units import MS_PER_HOUR, NS_PER_MS
from ring.status import ABSENT

#: Maximum rows per table, except for ingesters. Each table links to the full list.
MAX_ROWS = 10


@dataclass(frozen=True, slots=True)
class _Received:
    """The pushes of the last day, counted in the same way as on the Limits page.

    Each profile is counted once, whereas the totals of blocks include replicas.
    """

    stored: Counter[str]  #: by tenant
    not_stored: Counter[tuple[str, str]]  #: by reason and tenant


def overview(request: HttpRequest) -> dict[str, Any]:
    """Return the template context of the overview page."""
    user: Any = request.user
    found: dict[str, Any] = {"ring": _ring()}
    if user.has_perm("ingest.view_blockrecord"):
        found["storage"] = _storage()
        disks = current_disk_forecasts()
        found["disks"] = {"rows": disks, "advice": advice_for(disks)}
    if user.has_perm("ingest.view_tenant"):
        received = _recent_pushes()
        found["tenants"] = _tenants(received)
        found["refused"] = _count_rejections(received)
    if user.has_perm("ingest.view_auditentry"):
        found["audit"] = _audit()
    return found


def _ring() -> dict[str, Any]:
    view, verdict = get_ring_view(), get_health_watch().verdict
    status, cards = view.status(), view.instances()
    absent = [
        {
            "id": ingester.id,
            "zone": ingester.zone,
            "state": ABSENT,
            "heartbeat": "unknown",
            "share": "none",
            "waiting": "unknown",
        }
        for ingester in status.absent
    ]
    return {
        "is_healthy": not verdict.causes,
        "active": status.by_state.get("ACTIVE", 0),
        "of": status.member_count,
        "zones": len({*status.zones, *(ingester.zone for ingester in status.absent)}),
        "replication_factor": status.replication_factor,
        "problems": verdict.problems,
        "stale": format_duration(round(status.stale_seconds)) if status.stale_seconds else "",
        "instances": absent
        + [
            {
                "id": card.member.id,
                "zone": card.member.zone,
                "state": card.member.shown_state,
                "heartbeat": f"{card.member.heartbeat_age_seconds:.0f} s",
                "share": f"{card.member.ownership:.1%}",
                "waiting": "unknown" if card.queue_depth is None else card.queue_depth,
            }
            for card in sorted(cards, key=lambda card: card.member.shown_state == "ACTIVE")
        ],
    }


def _storage() -> dict[str, Any]:
    sums = BlockRecord.objects.exclude(state=BlockState.GONE).aggregate(
        blocks=Count("pk"), size=Sum("size_bytes", default=0)
    )
    metrics = MetricBlockRecord.objects.exclude(state=BlockState.GONE).aggregate(size=Sum("size_bytes", default=0))
    newest = BlockRecord.objects.aggregate(registered=Max("registered_at"))["registered"]
    return {
        "blocks": sums["blocks"],
        "size": quantity(sums["size"] + metrics["size"], "bytes"),
        "metrics": quantity(metrics["size"], "bytes") if metrics["size"] else "",
        "newest": "" if newest is None else local_time(newest),
    }


def _recent_pushes() -> _Received | None:
    """Return the pushes of all tenants, or None if the inbox is disabled or Redis is unavailable."""
    if not settings.INGEST.inbox_rows:
        return None
    found, inbox, now_ms = _Received(Counter(), Counter()), get_inbox(), time.time_ns() // NS_PER_MS
    try:
        for tenant in inbox.tenants(now_ms - RETAINED_HOURS * MS_PER_HOUR):
            for hour in inbox.hours(tenant, now_ms):
                if hour.verdict.is_stored:
                    found.stored[tenant] += hour.count
                else:
                    found.not_stored[hour.reason or hour.verdict.value, tenant] += hour.count
    except UnavailableError:
        return None
    return found


def _tenants(received: _Received | None) -> dict[str, Any]:
    """Return a summary of the tenants that have data, settings or tokens.

    A new tenant can have data even though it has no blocks yet.
    """
    works = Q(revoked_at=None) & (Q(expires_at=None) | Q(expires_at__gt=Now()))
    tokens = dict(
        ApiToken.objects.filter(works)
        .order_by()
        .values_list("tenant")
        .annotate(found=Count("id"))
        .values_list("tenant", "found")
    )
    own = dict(Tenant.objects.values_list("name", "pk"))
    blocks = {
        row["tenant"]: row
        for row in BlockRecord.objects.exclude(state=BlockState.GONE)
        .order_by()
        .values("tenant")
        .annotate(size=Sum("size_bytes"), blocks=Count("pk"), newest_ns=Max("max_time_ns"))
    }
    stored = Counter[str]() if received is None else received.stored
    sizes = dict.fromkeys(stored, 0) | {name: row["size"] for name, row in blocks.items()}
    rows = [
        {
            "name": name,
            "pk": own.get(name),
            "size": quantity(sizes[name], "bytes"),
            "blocks": blocks[name]["blocks"] if name in blocks else 0,
            "newest": local_time_ns(blocks[name]["newest_ns"]) if name in blocks else "",
            "stored": "unknown" if received is None else f"{stored[name]:,}",
            "tokens": tokens.get(name, 0),
        }
        for name in sorted(sizes, key=lambda name: (-sizes[name], -stored[name], name))[:MAX_ROWS]
    ]
    return {
        "count": len({*sizes, *own, *tokens}),
        "configured": len(own),
        "tokens": sum(tokens.values()),
        "stored": "" if received is None else f"{stored.total():,}",
        "rows": rows,
    }


def _count_rejections(received: _Received | None) -> dict[str, Any]:
    """Return the number of rejected profiles. If the inbox is disabled, only this web server's rejections
    are counted.
    """
    found = discarded_profiles() if received is None else received.not_stored
    ordered = sorted(found.items(), key=lambda entry: (-entry[1], entry[0]))
    rows = [
        {"reason": reason, "tenant": tenant, "profiles": round(profiles)}
        for (reason, tenant), profiles in ordered[:MAX_ROWS]
    ]
    return {
        "profiles": round(sum(found.values())),
        "period": "since the web server started" if received is None else "in the last 24 h",
        "rows": rows,
        "unnamed": max(0, len(ordered) - MAX_ROWS),
    }


def _audit() -> dict[str, Any]:
    rows = [
        {
            "at": local_time(entry.at),
            "actor": entry.actor,
            "action": entry.action,
            "target": entry.tenant or entry.instance or entry.detail[:80],
            "outcome": entry.outcome,
        }
        for entry in AuditEntry.objects.all()[:MAX_ROWS]
    ]
    return {"rows": rows, "all_url": list_url("ingest.auditentry")}
