"""The current code against the stored data of every release, and the whole contract of the preceding one.

``deviations.toml`` lists what may differ.
"""

import json
from pathlib import Path

import pytest

from tests.integration.contracts import surface
from tests.integration.contracts.deviations import unexplained
from tests.integration.contracts.player import (
    CURRENT_PROGRAMS,
    PRECEDING,
    PRECEDING_VERSION,
    RELEASES,
    SERVER_SETTINGS,
    Player,
    expected_reads,
    read_surface,
    unpack_data,
)
from tests.integration.contracts.transcript import Transcript
from tests.support.cluster.catalogue import levels
from tests.support.cluster.cluster import ROOT, Cluster

RECORDED_SURFACE = json.loads((PRECEDING / "surface.json").read_text())

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def current_surface(tmp_path_factory: pytest.TempPathFactory) -> dict[str, list[str]]:
    return json.loads(read_surface(CURRENT_PROGRAMS, ROOT, tmp_path_factory.mktemp("surface")))


def test_names_flags_settings_and_fields_remain(current_surface: dict[str, list[str]]) -> None:
    found = unexplained(PRECEDING_VERSION, surface.breaks(RECORDED_SURFACE, current_surface))

    assert not found, "\n".join(found)


@pytest.mark.parametrize(
    "release",
    [pytest.param(path, id=path.name, marks=pytest.mark.xdist_group(path.name)) for path in sorted(RELEASES.iterdir())],
)
def test_stored_data_requests_and_programs_give_the_same_results(release: Path, tmp_path: Path) -> None:
    reads = expected_reads(release)
    cluster = Cluster(unpack_data(release, tmp_path), environment=SERVER_SETTINGS)
    player = Player(cluster, CURRENT_PROGRAMS)
    found = []

    def replay(stage: str, transcript: Transcript) -> None:
        player.write(transcript.files)
        for step in transcript.steps:
            found.extend(f"{stage}: {line}" for line in unexplained(release.name, player.breaks(step))[:3])

    cluster.start()
    try:
        cluster.wait_until_whole(3)
        assert set(levels(cluster)) == {1, 2, 3}
        replay("as stored", reads)
        if release.name == PRECEDING_VERSION:
            replay("session", Transcript.load(PRECEDING / "session.json.xz"))
        cluster.manage("flush")
        assert "job" in cluster.manage("compaction", "run")
        replay("compacted", reads)
    finally:
        cluster.kill_everything()

    assert not found, "\n".join(found)
