"""A day of profiles, compacted once and shared by the roll-up tests."""

import pytest

from ingest.storage.block import writer
from ingest.storage.block.reader import Block
from tests.support.storage.day_blocks import day_block


@pytest.fixture(scope="package")
def day(tmp_path_factory: pytest.TempPathFactory) -> Block:
    """The block of 96 profiles, in many row groups."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(writer, "ROW_GROUP_SAMPLES", 7)
        return day_block(range(96), tmp_path_factory.mktemp("day"))
