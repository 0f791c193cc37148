"""Ring members and clients that use a real Redis server."""

from __future__ import annotations

import redis

from ring.client import RingClient
from ring.config import RingConfig
from ring.core.states import InstanceState
from ring.lifecycler import Lifecycler
from tests.support.ring.real_redis import Server
from tests.support.waiting import wait_for


def wait_until_active(member: Lifecycler) -> None:
    """Wait until an instance is ACTIVE."""
    wait_for(lambda: member.state is InstanceState.ACTIVE, "it is active")


class Cluster:
    """Lifecyclers and clients of one ring, all stopped at the end."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self.config = RingConfig(
            name="test",
            heartbeat_period_seconds=0.1,
            heartbeat_timeout_seconds=1.0,
            tokens_per_instance=16,
        )
        self._lifecyclers: list[Lifecycler] = []
        self._clients: list[RingClient] = []
        self._connections: list[redis.Redis] = []

    def _connection(self, socket_timeout_seconds: float = 1.0) -> redis.Redis:
        self._connections.append(self.server.client(socket_timeout_seconds))
        return self._connections[-1]

    def member(self, instance_id: str, zone: str = "", config: RingConfig | None = None) -> Lifecycler:
        """Return a started lifecycler."""
        made = Lifecycler(
            self._connection(),
            config or self.config,
            instance_id,
            f"ingester.{instance_id}",
            zone,
            before_change=lambda entry: None,
        )
        self._lifecyclers.append(made)
        made.start()
        return made

    def active(self, *instance_ids: str) -> list[Lifecycler]:
        """Return active lifecyclers."""
        members = [self.member(instance_id) for instance_id in instance_ids]
        for member in members:
            wait_until_active(member)
        return members

    def reader(
        self, config: RingConfig | None = None, poll_seconds: float = 0.1, socket_timeout_seconds: float = 1.0
    ) -> RingClient:
        """Return a started ring client."""
        made = RingClient(self._connection(socket_timeout_seconds), config or self.config, poll_seconds)
        self._clients.append(made)
        made.start()
        return made

    def close(self) -> None:
        """Stop everything."""
        for member in self._lifecyclers:
            member.stop()
        for client in self._clients:
            client.close()
        for connection in self._connections:
            connection.close()
