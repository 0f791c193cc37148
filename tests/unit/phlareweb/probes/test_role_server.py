"""When a worker or beat is ready, when it has to be restarted, and who may read its metrics."""

from __future__ import annotations

from dataclasses import dataclass

import pytest

from phlareweb.probes.role_server import Checks, Pulse, RoleServer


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
    ("tokens", "header", "is_admitted"),
    [
        pytest.param(None, "", True, id="no access control"),
        pytest.param(("", "admin"), "bearer admin", True, id="either token"),
        pytest.param(("", "admin"), "Bearer ", False, id="a token that is not set"),
        pytest.param(("metrics",), "Basic metrics", False, id="another scheme"),
        pytest.param(("metrics",), "Bearer métrics", False, id="not ASCII"),
    ],
)
def test_metrics_need_a_token_with_access_control(
    tokens: tuple[str, ...] | None, header: str, is_admitted: bool
) -> None:
    with RoleServer("127.0.0.1", 0, Checks(str), tokens) as server:
        assert server.admits(header) is is_admitted
