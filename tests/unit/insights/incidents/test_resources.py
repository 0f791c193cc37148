"""A resource that fails is the culprit of one incident, however the programs react."""

from collections.abc import Callable

import pytest

from tests.support.histories.player import play
from tests.support.histories.resources import CASES, WAYS, ResourceCase, resource_history, resource_violations
from tests.support.histories.world import Event, RouteState, ServiceState

PLAYED = (
    *("database refuses, retries", "cache hangs, falls back", "partner returns errors, falls back"),
    *(
        "disk returns errors",
        "memory vanishes",
        "proxy vanishes",
        "proxy drops credentials",
        "broker delivers nothing",
        "scheduler vanishes",
    ),
)


def test_every_resource_fails_in_every_way() -> None:
    resources = "database", "cache", "broker", "partner", "disk", "descriptors", "memory", "proxy", "scheduler"

    assert {name.partition(",")[0] for name in CASES} >= {f"{name} {way}" for name in resources for way in WAYS}


@pytest.mark.generated
@pytest.mark.parametrize("name", PLAYED)
def test_one_message_names_the_culprit_in_time(name: str) -> None:
    _, messages = play(history := resource_history(CASES[name], 1.0, seed=1))

    assert list(resource_violations(CASES[name], history, messages)) == []
    assert len(messages) == 2


@pytest.mark.parametrize(
    "route",
    [
        lambda share: RouteState(delay=5 * share, server="postgresql db:5432", reason="error"),
        lambda share: RouteState(failure_rate=share, server="postgresql db:5432", reason="SQLSTATE 57014"),
    ],
    ids=["slow", "cancelled"],
)
def test_two_troubled_statements_on_one_server_stay_two_incidents(route: Callable[[float], RouteState]) -> None:
    case = ResourceCase(lambda state, _at, _random, share: state.routes.update({"/list": route(share)}), "", True)

    _, messages = play(resource_history(case, 1.0, seed=1))

    assert sorted(message.text.split()[0] for message in messages if message.status == "firing") == [
        "billing",
        "orders",
    ]


def test_a_server_that_is_no_longer_called_is_not_resolved() -> None:
    def stop_calling(state: ServiceState, _age: int) -> None:
        state.routes.clear()

    history = resource_history(CASES["partner refuses, falls back"]._replace(is_shared=False), 1.0, seed=1)
    removal = Event("", ("orders",), history.events[0].end, 0, stop_calling)

    _, messages = play(history._replace(events=(*history.events, removal), seconds=removal.start + 65 * 60))

    assert [message.text.partition("partner:1000")[0] for message in messages] == ["", "No longer observed: "]
