"""Real blocks in a bucket, compacted and deleted on a clock that tests control, and the history of their functions."""

from pathlib import Path

import pytest

from tests.support.catalogue.rollups import (
    Scene,
)


@pytest.fixture
def scene(db: None, tmp_path: Path) -> Scene:
    return Scene(tmp_path)
