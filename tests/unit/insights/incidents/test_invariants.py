"""Generated histories in which the evidence misleads: lost uploads, a second fault, an innocent server, odd tasks."""

from random import Random

import pytest

from tests.support.histories.invariants import Judge
from tests.support.histories.player import TICK, ChatMessage, play
from tests.support.histories.resources import CASES, MINUTE, resource_history, resource_violations
from tests.support.histories.world import Event, History, Route, RouteState, Service, ServiceState

START = 20 * MINUTE
NAMES = ("orders", "billing", "search")


def services(random: Random, hosts: str = "abc") -> tuple[Service, ...]:
    routes = ((Route("/list", random.uniform(15, 60), 0.05),) for _ in NAMES)
    return tuple(map(Service, NAMES, hosts, routes, strict=False))


def firing(messages: list[ChatMessage]) -> list[ChatMessage]:
    return [message for message in messages if message.status == "firing"]


def uses_server(service: str, server: str, reason: str = "", start: int = 0) -> Event:
    """From ``start`` on, all calls fail for ``reason``, if there is one."""

    def apply(state: ServiceState, at: int) -> None:
        failure_rate = 1.0 if reason and at >= start else 0.0
        state.routes["/list"] = RouteState(failure_rate=failure_rate, server=server, reason=reason or "error")

    return Event("", (service,), 0, 0, apply)


def history_of(seed: int, minutes: int, *events: Event, hosts: str = "abc") -> History:
    first_check = Event("", (), START, START, lambda _state, _age: None)
    return History(seed, services(Random(seed), hosts), (first_check, *events), START + minutes * MINUTE)


@pytest.mark.slow
@pytest.mark.parametrize("gap", ["network_cut", "overload"])
@pytest.mark.parametrize(("seed", "hosts", "delay"), [(0, "abc", 2), (1, "aaa", -3), (2, "aab", -9)])
@pytest.mark.generated
def test_lost_uploads_are_no_outage_and_hide_none(gap: str, seed: int, hosts: str, delay: int) -> None:
    """The service ``search`` is killed ``delay`` minutes after the end of the gap."""
    random = Random(seed)
    period = range(START + TICK * random.randrange(2), START + random.randrange(11, 14) * MINUTE)
    killed_at = period.stop + delay * MINUTE

    def run_job(state: ServiceState, at: int) -> None:
        CASES["scheduler vanishes"].apply(state, at, random, 0.0)

    def kill(state: ServiceState, _age: int) -> None:
        state.is_running = False

    events = Event("", ("orders",), 0, 0, run_job), Event("", ("search",), killed_at, 0, kill)
    *about_gap, outage = firing(play(history_of(seed, 20, *events, hosts=hosts)._replace(**{gap: period}))[1])

    assert len(about_gap) == (gap == "network_cut")
    for message in about_gap:
        assert message.text.startswith("3 services are silent")
        assert "Uploads stopped together: billing, orders, search." in message.text
        assert message.labels["severity"] == ("critical" if hosts == "aaa" else "warning")
        assert message.labels["phlare_incident"] != outage.labels["phlare_incident"]
    assert outage.text.startswith(f"search is down since 04:{killed_at // MINUTE - 1} UTC")
    assert outage.at <= max(killed_at, period.stop) + 5 * MINUTE


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_a_service_that_breaks_during_an_incident_is_named_with_its_own_reason(seed: int) -> None:
    partner, later = "http partner:443", START + Random(seed).randrange(5, 9) * MINUTE
    history = history_of(
        seed, 17, uses_server("orders", partner, "HTTP 503", START), uses_server("billing", partner, "HTTP 401", later)
    )

    ledger, messages = play(history)

    assert list(Judge(history, ledger, messages).broken_is_named()) == []
    assert [("billing" in message.text, "HTTP 401" in message.text) for message in messages] == [
        (False, False),
        (True, True),
    ]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("reason", "of_others", "culprit"),
    [
        ("cancelled", "", "orders"),
        ("MySQL 2013", "", "orders"),
        ("MySQL 1364", "", "orders"),
        ("MySQL 1040", "", "db:3306"),
        ("cancelled", "cancelled", "db:3306"),
    ],
)
def test_a_server_is_blamed_only_for_its_own_errors(reason: str, of_others: str, culprit: str) -> None:
    events = (
        uses_server("orders", "mysql db:3306", reason, START),
        uses_server("billing", "mysql db:3306", of_others, START),
    )

    _, messages = play(history_of(len(reason), 7, *events))

    assert [message.text.split()[0] for message in messages] == [culprit]


@pytest.mark.slow
@pytest.mark.parametrize("name", ["broker delivers no delayed task", "workers lack a task"])
def test_whatever_was_sent_becomes_due(name: str) -> None:
    history = resource_history(CASES[name], 1.0, seed=1)

    assert list(resource_violations(CASES[name], history, play(history)[1])) == []
