"""A catalogue and a bucket with three ingesters' blocks, a trivial merger, and jobs on a test clock."""

from pathlib import Path

import pytest

from tests.support.catalogue.compaction import (
    Scene,
)


@pytest.fixture
def scene(db: None, tmp_path: Path) -> Scene:
    return Scene(tmp_path)


@pytest.fixture
def replicas(scene: Scene) -> list[str]:
    """Three ingesters that have the same profiles from 00:40 to 01:39."""
    return [scene.upload(range(40, 100), f"ingester-{number}") for number in range(3)]
