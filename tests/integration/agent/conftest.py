from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.integration.agent.receiver import ProfileReceiver, receiving


@pytest.fixture
def receiver() -> Iterator[ProfileReceiver]:
    with receiving() as made:
        yield made
