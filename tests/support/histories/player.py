"""Plays a history through the analysis, down to what a webhook receives."""

from __future__ import annotations

from typing import Any, NamedTuple

from ingest.alerting.rules.notifier import AlertOrigin
from ingest.alerting.rules.payloads import for_webhook
from tests.support.histories.network import SimulatedNetwork
from tests.support.histories.uploads import ORIGIN_MS, UploadStore
from tests.support.histories.worker import SimulatedWorker
from tests.support.histories.world import STEP, History, Ledger, simulate

#: Twice the server's default, which halves the cost.
TICK = 2 * STEP


class ChatMessage(NamedTuple):
    at: int
    text: str
    status: str
    labels: dict[str, str]


def play(history: History) -> tuple[Ledger, list[ChatMessage]]:
    """Return the clients' ledger, and the messages of a receiver that deduplicates as the manual advises."""
    ledger: Ledger = {}
    uploads, pause = dict(simulate(history, ledger)), history.server_pause
    store, network, messages = UploadStore(uploads.values()), SimulatedNetwork(history), dict[Any, ChatMessage]()
    links = {f"{service.name}:80": service.name for service in history.services}
    worker = SimulatedWorker(store.querier, links, loses_uploads=lambda: network.is_rejecting)
    starts = [period.start for period in (pause, history.network_cut, history.overload) if period.start]
    first = min(history.seconds, *starts, *(event.start for event in history.events if event.end)) - 2 * TICK
    for at, upload in uploads.items():
        network.send(at, upload)
        if at < first or at % TICK or at in pause:
            continue
        if at - TICK not in pause:  # the first tick after a restart precedes the profilers' retries
            store.add(network.receive(at))
        for alert in worker.tick(ORIGIN_MS + 1000 * (at + 4)):
            payload = for_webhook(AlertOrigin("", "", 0), [alert], (), "chat.example")
            message = ChatMessage(at, payload["text"].replace("`", ""), payload["status"], payload["commonLabels"])
            messages.setdefault((payload["groupKey"], payload["status"]), message)
    return ledger, list(messages.values())
