"""The fixture that every row of the table of rejection reasons runs in."""

from collections.abc import Iterator, Sequence

import pytest

from ingest.profiles.limits import Limits, strictest
from ingest.querier.service import Querier
from tests.support.singletons import override
from tests.support.site.reason_scene import Scene
from tests.support.writing.scripted_ingesters import NOW_NS


class Settings:
    """Tenant settings that come from the scene."""

    def __init__(self, scene: Scene) -> None:
        self.limits = scene.limits_of

    def strictest(self, tenants: Sequence[str]) -> Limits:
        return strictest(list(map(self.limits, tenants)))


class Forwarding:
    """Forwards each push to the scene's current distributor."""

    def __init__(self, scene: Scene) -> None:
        self._scene = scene

    def push(self, *arguments: object) -> object:
        return self._scene.distributor.push(*arguments)


@pytest.fixture
def scene(settings, db: None) -> Iterator[Scene]:  # type: ignore[no-untyped-def]
    made = Scene(settings)
    no_sources: object = None  # a rejected query reaches no source
    querier = Querier(no_sources, made.limits_of, lambda: NOW_NS // 1_000_000)  # type: ignore[arg-type]
    with override(
        distributor=Forwarding(made),
        querier=querier,
        tenant_settings=Settings(made),
        ring_actions=made.office.actions,
        inbox_buffer=made.inbox,
    ):
        yield made
    made.ingesters.batcher.close()
