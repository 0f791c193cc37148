"""When a worker or beat is ready, when it has to be restarted, and who may read its metrics."""

import socket
from dataclasses import dataclass

import pytest

from phlareweb.server.probes.role_server import Checks, Pulse, RoleServer


@dataclass
class World:
    seconds: float = 0.0
    has_redis: bool = True

    def pulse(self) -> Pulse:
        return Pulse(60, lambda: self.has_redis, lambda: self.seconds)


def reported_state(pulse: Pulse) -> tuple[str, str]:
    return pulse.why_not_ready(), pulse.why_restart()


def test_a_slow_start_is_no_reason_for_a_restart() -> None:
    world = World()
    pulse = world.pulse()
    world.seconds = 1000
    assert reported_state(pulse) == ("It is starting.", "")


def test_stalled_loop_needs_a_restart_only_while_redis_responds() -> None:
    world = World()
    pulse = world.pulse()
    pulse.beat()
    world.seconds = 60
    assert reported_state(pulse) == ("", "")
    world.seconds = 61
    assert reported_state(pulse) == ("The main loop has been stalled for 61 s.",) * 2
    world.has_redis = False
    assert reported_state(pulse) == ("Redis is unavailable.", "")
    world.has_redis = True
    pulse.beat()
    assert reported_state(pulse) == ("", "")


@pytest.mark.parametrize(
    ("access_enabled", "tokens", "headers", "is_admitted"),
    [
        pytest.param(False, (), {"Host": "worker.example"}, True, id="no access control"),
        pytest.param(None, (), {}, True, id="the owner"),
        pytest.param(None, (), {"Host": "rebound.example"}, False, id="a foreign page in the owner's browser"),
        pytest.param(True, ("", "admin"), {"Authorization": "bearer admin"}, True, id="either token"),
        pytest.param(True, ("", "admin"), {"Authorization": "Bearer "}, False, id="a token that is not set"),
        pytest.param(True, ("metrics",), {"Authorization": "Basic metrics"}, False, id="another scheme"),
        pytest.param(True, ("metrics",), {"Authorization": "Bearer métrics"}, False, id="not ASCII"),
    ],
)
def test_metrics_need_a_token_with_access_control(
    access_enabled: bool | None, tokens: tuple[str, ...], headers: dict[str, str], is_admitted: bool
) -> None:
    server = RoleServer("127.0.0.1", 0, Checks(str), tokens, access_enabled)
    with server, socket.create_connection(server.server_address), server.get_request()[0] as connection:
        assert server.admits(connection, headers) is is_admitted
