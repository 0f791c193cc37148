"""The ring as a JSON document, for the ring page and in dskit's format."""

from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from ingest.application.health_status import get_health_watch
from ingest.operations.facts import conditions
from ingest.operations.health_status import stop_risks
from ingest.operations.outcomes import BUCKET_SECONDS, FAILED, MICROSECONDS, PUSHES, TOTAL, Counts
from ingest.wiring import processes


def ring_document(with_tokens: bool) -> dict[str, Any]:
    """Return the current ring as a document.

    If the ring store is unavailable, return the last known ring and its age. Each instance includes its ingester's
    latest status. With ``with_tokens``, each instance also includes its ring tokens.
    """
    view, watch = processes.get_ring_view(), get_health_watch()
    reports = watch.facts.reports.items()
    rejecting = [name for name, report in reports if report.rejection or report.queue_problem or report.is_stalled]
    document: dict[str, Any] = view.status(rejecting).as_json()
    document["stale_seconds"] = view.stale_seconds()
    document["shut_down"] = view.shut_down()
    document["verdict"] = watch.verdict.as_json()
    document["problems"] = watch.verdict.problems
    reported = tuple(f"{name} " for cause in watch.verdict.causes for name in cause.ingesters)
    document["notices"] = [notice for notice in document["notices"] if not notice.startswith(reported)]
    live = {card.member.id: card for card in view.instances()}
    risks = stop_risks(watch.facts)
    tokens = view.tokens() if with_tokens else {}
    buckets = view.outcomes()
    document["pushes"] = [_pushes(number, counts) for number, counts in buckets.items()]
    conditions_by_id = conditions(watch.facts)
    for member in document["instances"]:
        card = live.get(member["id"])
        member["queue_depth"] = None if card is None else card.queue_depth
        member["read_queue_depth"] = None if card is None else card.read_queue_depth
        member["oldest_message_seconds"] = None if card is None else card.oldest_message_seconds
        member["stop_risk"] = risks.get(member["id"])
        member["condition"] = conditions_by_id.get(member["id"])
        member["write_latency_seconds"] = [_mean_seconds(counts, member["id"]) for counts in buckets.values()]
        member["status"] = {} if card is None else dict(card.status)
        if with_tokens:
            member["token_list"] = list(tokens.get(member["id"], ()))
    return document


def _pushes(number: int, counts: Counts) -> dict[str, int | None]:
    start = number * BUCKET_SECONDS
    if not counts:
        return {"start": start, "accepted": None, "failed": None}
    return {
        "start": start,
        "accepted": counts[PUSHES, TOTAL] - counts[PUSHES, FAILED],
        "failed": counts[PUSHES, FAILED],
    }


def _mean_seconds(counts: Counts, ingester: str) -> float | None:
    acks = counts[ingester, TOTAL]
    return round(counts[ingester, MICROSECONDS] / acks) / 1e6 if acks else None


def with_shards(document: dict[str, Any]) -> dict[str, Any]:
    """Add ``shards`` and ``now`` in the format of dskit's ring page (``ring/ring_http.go``).

    The document must include tokens. Its numeric ``now`` is moved to ``now_seconds``.
    """
    shards = [_shard(member, document["now"]) for member in document["instances"]]
    for member in document["instances"]:
        del member["token_list"]
    return {**document, "now_seconds": document["now"], "shards": shards, "now": _time(document["now"])}


def _shard(member: Mapping[str, Any], now: float) -> dict[str, Any]:
    return {
        "id": member["id"],
        "state": member["shown_state"],
        "address": member["addr"],
        "timestamp": _time(now - member["heartbeat_age_seconds"]),
        "registered_timestamp": _time(member["registered_at"]),
        "read_only": member["read_only"],
        "read_only_updated_timestamp": _time(member["read_only_updated_at"]),
        "zone": member["zone"],
        "tokens": member["token_list"],
        "versions": dict(member["versions"]),
    }


def _time(seconds: float | None) -> str:
    """Format a time as RFC 3339. Return an empty string if the time is unknown."""
    if seconds is None:
        return ""
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
