"""Fixtures for the tests of the catalogue."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.model.in_process import in_process
from tests.support.model.ledger import NOW_MS, Ledger


@pytest.fixture
def ledger(db: None, tmp_path: Path) -> Iterator[Ledger]:
    """A deployment with three pods in the bucket, and a replica of its database."""
    with in_process(tmp_path, NOW_MS) as deployment:
        ledger = Ledger(deployment)
        ledger.upload()
        deployment.copy_database()
        yield ledger
