"""Real blocks in a bucket, compacted and deleted on a clock that tests control, and the history of their functions."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.catalogue.rollups import (
    START_MS,  # noqa: F401
    START_NS,  # noqa: F401
    TENANT,  # noqa: F401
    Scene,
    profile,  # noqa: F401
)


@pytest.fixture
def scene(db: None, tmp_path: Path) -> Scene:
    return Scene(tmp_path)
