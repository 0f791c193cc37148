"""Runs the server's checks over a recorded drill, on a simulated clock."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import NamedTuple, cast

from ingest.alerting.rules.notifier import AlertOrigin
from ingest.alerting.rules.payloads import for_webhook
from ingest.insights.calls.reader import CallReader
from ingest.insights.findings.state import FindingsState
from ingest.insights.incidents.incident import Incident
from ingest.insights.incidents.watch import update_incidents
from ingest.insights.incidents.wording import as_alert
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.insights.releases.comparer import PerCallComparer
from ingest.insights.service_stats.destinations import match_destinations, read_traffic
from ingest.profiles.limits import Limits
from ingest.profiles.prepare import prepare_profile
from ingest.profiles.record.record import PushRecord
from ingest.querier.history import History
from ingest.storage.head.head import Head
from tests.support.drill.recording import Recording
from tests.support.drill.scenarios import END_SECONDS, Message
from tests.support.findings.checks import analyse, sources_of
from tests.support.findings.tenant import HourlySums
from tests.support.promql.scripts import LoadedSeries
from tests.support.querying.memory_sources import TENANT, MemorySources

#: The server's defaults.
TICK_SECONDS, PAUSE_MS = 15, 60_000


class Tick(NamedTuple):
    seconds: int
    links: dict[str, str]
    incidents: list[Incident]
    messages: list[Message]  #: those that became due


def replay(recording: Recording) -> Iterator[Tick]:
    """Yield the result of each check. A check sees only the uploads that had arrived by its time."""
    head, uploads = Head("head", TENANT, "a", 0), deque(recording.profiles)
    querier = MemorySources({"a": head}).querier()
    reader, history = ProcessStateReader(querier), cast("History", HourlySums(querier))
    comparer = PerCallComparer(querier, CallReader(querier, lambda _: LoadedSeries(), lambda _: Limits()))
    state, links, incidents = FindingsState(), dict[str, str](), list[Incident]()
    sources = sources_of(querier, history, comparer, links=lambda: links)
    for seconds in range(TICK_SECONDS, END_SECONDS + 1, TICK_SECONDS):
        now_ms = recording.start_ms + 1000 * seconds
        while uploads and uploads[0].received_ms <= now_ms:
            received_ms, labels, pprof = uploads.popleft()
            prepared = prepare_profile(pprof, TENANT, labels, Limits(), received_ms * 10**6)
            head.append(PushRecord(TENANT, 0, prepared.symbols, prepared.groups))
        state = analyse(sources, state, now_ms)
        assert not state.failed
        if 1000 * seconds % PAUSE_MS == 0:
            links = links | match_destinations(read_traffic(reader, TENANT, now_ms))
        incidents = update_incidents(reader, TENANT, incidents, state.findings, links, now_ms)
        messages = [
            Message(seconds, for_webhook(AlertOrigin("", "", 0), [as_alert(incident)], (), "chat.example"))
            for incident in incidents
            if incident.fired_ms and now_ms in (incident.fired_ms, *incident.escalations_ms, incident.closed_ms)
        ]
        yield Tick(seconds, links, incidents, messages)
