"""The way of uploads from the profilers to the server."""

from __future__ import annotations

from collections import defaultdict
from random import Random

from tests.support.histories.world import History, Upload


class SimulatedNetwork:
    """Each service queues its uploads until they are accepted. A script has ended by then, so its upload is lost."""

    def __init__(self, history: History) -> None:
        self._history, self._random = history, Random(history.seed)
        self._queues: dict[str, Upload] = defaultdict(dict)
        #: After a cut, each service needs its own time to catch up.
        self._lags = {service.name: self._random.randrange(90) for service in history.services}
        self.is_rejecting = False  #: as far as the server knows

    def send(self, at: int, upload: Upload) -> None:
        is_impaired = at in self._history.network_cut or at in self._history.overload
        for key, stacks in upload.items():
            labels = dict(key[2])
            if not (is_impaired and labels.get("call_kind") == "run"):
                self._queues[labels["service_name"]][key] = stacks

    def receive(self, at: int) -> list[Upload]:
        """Return the uploads that arrive at a tick."""
        self.is_rejecting = at in self._history.overload and at % 120 < 60
        return [self._queues.pop(service) for service in list(self._queues) if self._gets_through(service, at)]

    def _gets_through(self, service: str, at: int) -> bool:
        if at in self._history.overload:
            return self._random.random() < 0.1
        return at not in self._history.network_cut and at - self._lags[service] not in self._history.network_cut
