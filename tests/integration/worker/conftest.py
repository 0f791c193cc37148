"""Real Celery workers of one ingester each, on a real Redis private to the test."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster.ingester_workers import Machine
from tests.support.ring.real_redis import Server, server

__all__ = ["server"]


@pytest.fixture
def machine(tmp_path: Path, server: Server) -> Iterator[Machine]:
    made = Machine(tmp_path, server)
    yield made
    for worker in made.workers:
        worker.process.kill()
        worker.process.wait()
