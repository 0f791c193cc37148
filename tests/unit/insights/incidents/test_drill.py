"""The recorded uploads of ``make drill`` cause one opening and one closing message per outage."""

import pytest

from tests.support.cases import all_for_release_but
from tests.support.drill.recording import load
from tests.support.drill.replay import replay
from tests.support.drill.scenarios import FAULT_SECONDS, SCENARIOS, TENANTS, violations


@pytest.mark.slow
@pytest.mark.parametrize("tenant", all_for_release_but(TENANTS, "south"))
def test_each_outage_is_announced_once_with_its_line_and_its_victims(tenant: str) -> None:
    ticks = list(replay(load(tenant)))

    assert list(violations(tenant, [message for tick in ticks for message in tick.messages])) == []
    texts = [message.payload["text"] for tick in ticks for message in tick.messages]
    assert sum("wait for a database connection" in text for text in texts) == (tenant == "south")
    assert sum("deaths in release 1.1" in text for text in texts) == (3 if tenant == "south" else 0)
    announced = [incident.services for incident in ticks[-1].incidents if incident.fired_ms]
    assert sorted((culprit, *sorted(victims)) for culprit, *victims in announced) == sorted(
        (scenario.service, *scenario.affected) for scenario in SCENARIOS if scenario.tenant == tenant
    )
    linked = {tuple(sorted(filter(None, tick.links.values()))) for tick in ticks if tick.seconds >= FAULT_SECONDS}
    assert linked == {("inventory", "orders")}
