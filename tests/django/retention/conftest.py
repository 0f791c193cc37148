"""A catalogue and a bucket with blocks of given ages, and retention runs at given times."""

import pytest

from tests.support.catalogue.retention import (
    Scene,
)


@pytest.fixture
def scene(db: None) -> Scene:
    return Scene()
