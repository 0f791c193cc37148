"""Reads the reports of ingesters and workers from Redis in one round trip, for the verdict of health."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any

import redis

from ingest.adapters.redis.keys import GENERAL_QUEUE, TICK_KEY, ingester_status_key
from ingest.administration.causes import DISK_ADVICE
from ingest.administration.facts import IngesterReport, Service
from ring.core.desc import Instance


@dataclass(frozen=True, slots=True)
class StatusSnapshot:
    """The reports at one moment."""

    words: Mapping[str, IngesterReport]  #: by the ids of ingesters
    tick_left_ms: int | None  #: what is left of the life of the last word of a periodic round; None: there is none
    waiting_rounds: int  #: messages that wait for a general worker


def listen(client: redis.Redis, members: Collection[Instance], max_queue_messages: int) -> StatusSnapshot:
    """Ask about these members of the ring. Raises redis.RedisError."""
    pipeline = client.pipeline(transaction=False)
    pipeline.pttl(TICK_KEY)
    pipeline.llen(GENERAL_QUEUE)
    for one in members:
        pipeline.get(ingester_status_key(one.id))
        pipeline.llen(one.addr)
    left_ms, waiting, *answers = pipeline.execute()
    words = {
        one.id: word_of(parsed(said), depth > max_queue_messages)
        for one, said, depth in zip(members, answers[0::2], answers[1::2], strict=True)
    }
    return StatusSnapshot(words, left_ms if left_ms >= 0 else None, waiting)


def word_of(said: Mapping[str, Any], is_behind: bool = False) -> IngesterReport:
    """Return the part of an ingester's status that matters; nothing of one that has been silent."""
    return IngesterReport(
        is_starting=said.get("phase") == "starting",
        refusal=str(said.get("read_only_reason", "")),
        refuses_since_ms=said.get("read_only_since_ms"),
        is_behind=is_behind,
        queue_problem=str(said.get("queue_problem", "")),
        upload_problem=str(said.get("last_error") or "") if said.get("is_upload_failing") else "",
    )


def why_not_ready(said: Mapping[str, Any]) -> str:
    """Return the reason why an ingester is not ready; empty when it is."""
    if not said:
        return "The ingester has not reported its status for a minute."
    refusal = word_of(said).refusal
    return str(said.get("why_not_ready", "")) or (f"{refusal} {DISK_ADVICE}" if refusal else "")


def parsed(said: bytes | None) -> Mapping[str, Any]:
    """Return the status that an ingester has published; empty for one that was silent for a minute."""
    found = json.loads(said) if said else {}
    return found if isinstance(found, dict) else {}


class PeriodicWork:
    """Finds out since when there was no periodic round. For one thread."""

    def __init__(self, ttl_seconds: float, patience_seconds: float, listens_anew: bool = True) -> None:
        """The word of a round lives for ``ttl_seconds``; one is late after ``patience_seconds``.

        ``listens_anew``: patience begins when rounds are first listened for, for they may have begun as late.
        """
        self._keep_ms = round(1000 * ttl_seconds)
        self._patience_ms = round(1000 * patience_seconds)
        self._from_ms = None if listens_anew else 0  #: since when nothing was missed of what was to be heard
        self._latest_ms = 0

    def away(self, heard: StatusSnapshot, now_ms: int) -> dict[Service, int]:
        """Return the services that do not work, and since when."""
        if self._from_ms is None or 0 < self._latest_ms < now_ms - self._patience_ms // 2:  # Redis was away
            self._from_ms = now_ms
        self._latest_ms = now_ms
        if heard.tick_left_ms is None:
            last_ms = self._from_ms or now_ms
        else:
            last_ms = now_ms - (self._keep_ms - heard.tick_left_ms)
        if now_ms - max(last_ms, self._from_ms) <= self._patience_ms:
            return {}
        # Whoever triggers rounds leaves messages, which workers take.
        return {Service.WORKER if heard.waiting_rounds else Service.BEAT: last_ms}
