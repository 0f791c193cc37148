"""Tells whether the silence of a service is its own, or is shared by others and so may be this server's fault."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from ingest.insights.process_state.reader import ProcessStateReader
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.processes import HOST_LABELS, host_of
from ingest.querier.types import Selection
from phlareweb.common.profiles.process_state import HEARTBEATS, RESIDENT, STOPPED, TRANSIENT
from phlareweb.common.time_units import MS_PER_MINUTE

#: Profilers upload at least this often. So when a network fails, their last uploads are at most this far apart.
UPLOAD_INTERVAL_MS: Final = MS_PER_MINUTE


class Uploader(NamedTuple):
    """A service on one host, as of its last upload."""

    service: str
    host: str
    last_ms: int
    is_running: bool  #: its last heartbeat promises further uploads


def read_uploaders(reader: ProcessStateReader, sel: Selection) -> list[Uploader]:
    """Return the services and hosts that have uploaded in a short range."""
    heartbeats, memory = reader.rows(sel, (HEARTBEATS, RESIDENT), (LABEL_SERVICE_NAME, *HOST_LABELS))
    states = {row.labels: row.leaf for row in sorted(heartbeats)}
    # A heartbeat has the timestamp of its interval's start, and the memory that of its end.
    last_ms = {row.labels: row.time_ms for row in sorted((*heartbeats, *memory))}
    return [
        Uploader(
            label_value(labels, LABEL_SERVICE_NAME),
            host_of(labels),
            time_ms,
            is_running=states.get(labels, STOPPED) not in (STOPPED, TRANSIENT),
        )
        for labels, time_ms in last_ms.items()
    ]


class Silence(NamedTuple):
    """Which programs have fallen silent together, and which have not."""

    silent: list[Uploader]
    witnesses: list[Uploader]  #: their uploads still arrive

    @classmethod
    def of(cls, service: str, then: Sequence[Uploader], now: Sequence[Uploader]) -> Silence:
        """``then`` covers the minutes around the service's last upload, and ``now`` the last minutes."""
        own_ms = max((uploader.last_ms for uploader in then if uploader.service == service), default=0)
        witnesses = [uploader for uploader in now if uploader.last_ms > own_ms + UPLOAD_INTERVAL_MS]
        # Another service is not silent if it has merely lost a replica, or has resumed.
        others_alive = {witness.service for witness in witnesses} - {service}
        together = (uploader for uploader in then if abs(uploader.last_ms - own_ms) <= UPLOAD_INTERVAL_MS)
        return cls(
            [uploader for uploader in together if uploader.is_running and uploader.service not in others_alive],
            witnesses,
        )

    @property
    def is_confined(self) -> bool:
        """Whether it is that of one service, or of one whole host."""
        if len({uploader.service for uploader in self.silent}) <= 1:
            return True
        hosts = {uploader.host for uploader in self.silent}
        return len(hosts) == 1 and hosts.isdisjoint(witness.host for witness in self.witnesses)

    @property
    def proves_outage(self) -> bool:
        """Whether the fault is known to be on the side of the silent programs."""
        return bool(self.witnesses) and self.is_confined

    @property
    def points_to_server(self) -> bool:
        """Whether nothing arrives from several services and hosts, which hardly fail at once."""
        return not self.witnesses and not self.is_confined
