from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.integration.agent.receiver import ProfileReceiver, receiving
from tests.support.clients.disclosure import disclosed_names, profiler_source


@pytest.fixture
def receiver() -> Iterator[ProfileReceiver]:
    with receiving() as made:
        yield made
    sent = {name for sample in made.samples for name in (*sample.labels, sample.labels["__name__"])}
    # A label that the profiler's code does not mention is the test program's own.
    missing = [name for name in sent - disclosed_names() if f'"{name}"' in profiler_source()]
    assert missing == [], 'these are uploaded, but missing from "What it sends"'
