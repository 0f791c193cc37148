"""The current code against the contract of every release. ``deviations.toml`` lists what may differ."""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Iterable
from pathlib import Path

import pytest

from tests.integration.contracts import restored, surface
from tests.integration.contracts.player import (
    CURRENT_PROGRAMS,
    HERE,
    RELEASES,
    SERVER_SETTINGS,
    Player,
    read_surface,
    unpack_data,
)
from tests.integration.contracts.transcript import Step, Transcript
from tests.support.cluster.catalogue import levels
from tests.support.cluster.cluster import ROOT, Cluster

DEVIATIONS = tomllib.loads((HERE / "deviations.toml").read_text())

pytestmark = [
    pytest.mark.integration,
    pytest.mark.timeout(900),
    pytest.mark.parametrize("release", sorted(RELEASES.iterdir()), ids=lambda path: path.name),
]


def unexplained(release: Path, breaks: Iterable[str]) -> list[str]:
    corrected = [one for one in DEVIATIONS["corrected"] if release.name in one["releases"] and one["reason"]]
    return [line for line in breaks if not any(re.search(one["difference"], line) for one in corrected)]


@pytest.fixture(scope="module")
def current_surface(tmp_path_factory: pytest.TempPathFactory) -> dict[str, list[str]]:
    return json.loads(read_surface(CURRENT_PROGRAMS, ROOT, tmp_path_factory.mktemp("surface")))


def test_names_flags_settings_and_fields_remain(release: Path, current_surface: dict[str, list[str]]) -> None:
    recorded = json.loads((release / "surface.json").read_text())

    found = unexplained(release, surface.breaks(recorded, current_surface))

    assert not found, "\n".join(found)


def test_stored_data_requests_and_programs_give_the_same_results(release: Path, tmp_path: Path) -> None:
    transcript = Transcript.load(release / "transcript.json.xz")
    settings = {**SERVER_SETTINGS, **DEVIATIONS["settings"].get(release.name, {})}
    cluster = Cluster(unpack_data(release, tmp_path), environment=settings)
    player = Player(cluster, CURRENT_PROGRAMS)
    player.write(transcript.files)
    found = []

    def replay(stage: str, steps: list[Step]) -> None:
        found.extend(f"{stage}: {line}" for step in steps for line in unexplained(release, player.breaks(step))[:3])

    cluster.start()
    try:
        cluster.wait_until_whole(3)
        assert set(levels(cluster)) == {1, 2, 3}
        replay("as stored", transcript.reads)
        replay("session", transcript.session)
        replay("restored", restored.STEPS if release.name == restored.RELEASE else [])
        assert "job" in cluster.manage("compaction", "run")
        replay("compacted", transcript.reads)
    finally:
        cluster.kill_everything()

    assert not found, "\n".join(found)
