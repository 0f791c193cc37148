"""Records the contract of a release: ``make contract CHECKOUT=folder``.

The folder is a checkout of the release with its own ``.venv``. Its cluster is filled, killed and archived. A second
cluster then opens the archive, as the tests do, and its results become the transcripts. The release replaces the one
in ``preceding``.
"""

import argparse
import subprocess
import tarfile
import tempfile
import time
import tomllib
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from msgspec.structs import replace

from tests.integration.contracts import scenario
from tests.integration.contracts.deviations import unexplained
from tests.integration.contracts.player import PRECEDING, RELEASES, SERVER_SETTINGS, Player, read_surface, unpack_data
from tests.integration.contracts.steps import CPU, request
from tests.integration.contracts.stored_data import Timetable, capture_uploads, fill
from tests.integration.contracts.transcript import Step, Transcript
from tests.support.cluster.cluster import Cluster, clean_environment
from tests.support.waiting import wait_for

#: The parts of a data directory that a server does not create again.
_STORED = ("bucket", "ingesters", "ring", "phlareweb.sqlite3", "phlareweb.sqlite3-wal")
_USAGE_ERROR = 2


@dataclass(kw_only=True)
class ReleasedCluster(Cluster):
    """A cluster of another installation, which shares neither code nor tables with this one."""

    programs: Path

    @contextmanager
    def running(self) -> Iterator[Player]:
        self.data_dir.mkdir(parents=True, exist_ok=True)
        options = [f"--port={self.port}", "--grpc-port=0", f"--data-dir={self.data_dir}", "--web-workers=1"]
        with (self.data_dir / "up.log").open("ab") as log:
            environment = {**clean_environment(), **self.environment}
            self._supervisor = subprocess.Popen(
                [self.programs / "phlareweb", "up", *options], env=environment, stdout=log, stderr=log
            )
        try:
            self.wait_until_whole(3)
            self.wait_until_ready()
            player = Player(self, self.programs)
            player.write(scenario.FILES)
            yield player
        finally:
            self.kill_everything()


def record(checkout: Path, folder: Path) -> None:
    programs = checkout / ".venv" / "bin"
    version = tomllib.loads((checkout / "pyproject.toml").read_text())["project"]["version"]
    commit = subprocess.check_output(["git", "-C", checkout, "rev-parse", "HEAD"], text=True).strip()
    release = RELEASES / version
    release.mkdir(parents=True, exist_ok=True)
    surface = read_surface(programs, checkout, folder / "empty")
    times = Timetable.until(int(time.time()))

    data_dir = folder / "filled" / "data"
    with ReleasedCluster(data_dir, environment=SERVER_SETTINGS, programs=programs).running() as player:
        repeated = fill(player, times)
        uploads = capture_uploads(player, "old-agent", 1)
    with tarfile.open(release / "data.tar.xz", "w:xz", preset=9) as archive:
        for name in _STORED:
            if (data_dir / name).exists():
                archive.add(data_dir / name, f"data/{name}")

    data_dir = unpack_data(release, folder)
    with ReleasedCluster(data_dir, environment=SERVER_SETTINGS, programs=programs).running() as player:
        listing = request("/api/v1/labels/__profile_type__/values", {"from": times.daily_block, "until": times.end})
        profile_types = player.play(listing)["output"]["names"]
        assert CPU in profile_types
        reads = list(_recorded(player, scenario.reads(times, profile_types)))
        session = list(_recorded(player, [*repeated, *scenario.session(times, uploads, profile_types)]))
    Transcript(reads).save(release / "reads.json.xz")
    Transcript(session, scenario.FILES).save(PRECEDING / "session.json.xz")
    (PRECEDING / "surface.json").write_text(surface)
    (PRECEDING / "release.toml").write_text(f'version = "{version}"\ncommit = "{commit}"\n')
    print(f"recorded {len(reads) + len(session)} steps in {release}")


def record_corrections(checkout: Path, folder: Path, version: str) -> None:
    """Record the checkout's results for the queries of an earlier release, where they differ without a deviation."""
    release, programs = RELEASES / version, checkout / ".venv" / "bin"
    steps = Transcript.load(release / "reads.json.xz").steps
    cluster = ReleasedCluster(unpack_data(release, folder), environment=SERVER_SETTINGS, programs=programs)
    with cluster.running() as player:
        corrected = list(_recorded(player, [step for step in steps if unexplained(version, player.breaks(step))]))
    Transcript(corrected).save(release / "corrected.json.xz")
    print(*(step.name for step in corrected), sep="\n")


def _recorded(player: Player, steps: Iterable[Step]) -> Iterator[Step]:
    """Yield the steps with their results, without those that the release does not support."""
    for step in steps:
        if step.is_polled and not step.mentions:
            wait_for(lambda step=step: bool(player.play(step)["output"]["names"]), step.name)
        result = player.play(step)
        assert result["code"] not in (500, 503), (step.name, result)
        if step.is_error or (result["code"] < 400 and result["code"] != _USAGE_ERROR):
            yield replace(step, result=result)
        else:
            print(f"left out, code {result['code']}: {step.name:.150}")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checkout", type=Path)
    parser.add_argument("--correct", metavar="VERSION", help="record corrected results for this release instead")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as temporary:
        if arguments.correct:
            record_corrections(arguments.checkout.absolute(), Path(temporary), arguments.correct)
        else:
            record(arguments.checkout.absolute(), Path(temporary))
