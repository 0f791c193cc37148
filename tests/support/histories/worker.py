"""The server's analysis, from the checks to the alerts, on a simulated clock."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

import msgspec

from ingest.alerting.rules.alerts import Alert
from ingest.insights.findings.checks import CHECKS, Lane
from ingest.insights.findings.state import FindingsState
from ingest.insights.incidents.incident import Incident
from ingest.insights.incidents.watch import update_incidents
from ingest.insights.incidents.wording import as_alert
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.querier.service import Querier
from tests.support.findings.checks import analyse, sources_of
from tests.support.querying.memory_sources import TENANT

#: The others cause no messages.
_CHECKS = [check for check in CHECKS if check.lane is not Lane.BACKGROUND]


class SimulatedWorker:
    """Findings and incidents pass through their stored form at every tick, as if the worker restarted."""

    def __init__(
        self, querier: Querier, links: Mapping[str, str], loses_uploads: Callable[[], bool] = lambda: False
    ) -> None:
        self._sources = sources_of(querier, links=lambda: links, loses_uploads=loses_uploads)
        self._reader = ProcessStateReader(querier)
        self.state, self.incidents = FindingsState(), list[Incident]()

    def tick(self, now_ms: int) -> Iterator[Alert]:
        """Yield the alerts that become due."""
        self.state = analyse(self._sources, self.state, now_ms, _CHECKS)
        assert not self.state.failed
        updated = update_incidents(
            self._reader, TENANT, self.incidents, self.state.findings, self._sources.links(), now_ms
        )
        self.incidents = msgspec.msgpack.decode(msgspec.msgpack.encode(updated), type=list[Incident])
        assert self.incidents == updated
        for incident in updated:
            if incident.fired_ms and now_ms in (incident.fired_ms, *incident.escalations_ms, incident.closed_ms):
                yield as_alert(incident)
