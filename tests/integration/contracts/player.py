"""Runs the steps of a transcript against an installation: the current code, or a checkout of a release."""

import subprocess
import sys
import tarfile
import tomllib
import urllib.error
import urllib.request
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.integration.contracts.transcript import Step, Transcript
from tests.support.cluster.cluster import OF_ANY_TIME, Cluster, clean_environment
from tests.support.waiting import HANG_SECONDS, wait_for

HERE = Path(__file__).parent
#: A folder per release, with its stored data and the transcript of the queries of that data.
RELEASES = HERE / "releases"
#: What is recorded of the preceding release only: its interface, its session, and its version and commit.
PRECEDING = HERE / "preceding"
_PRECEDING_RELEASE = tomllib.loads((PRECEDING / "release.toml").read_text())
PRECEDING_VERSION, PRECEDING_COMMIT = _PRECEDING_RELEASE["version"], _PRECEDING_RELEASE["commit"]
CURRENT_PROGRAMS = Path(sys.executable).parent
#: The stored data is as old as its release, and is compacted only on request.
SERVER_SETTINGS = {**OF_ANY_TIME, "PHLARE_COMPACTION_ENABLED": "0", "PHLARE_ROLLUP_RETENTION_SECONDS": "3650d"}
# Retention would delete the recorded superseded blocks after a minute, possibly while ``phlare sql`` reads them.
SERVER_SETTINGS["PHLARE_COMPACTION_GRACE_SECONDS"] = "3650d"


def read_surface(programs: Path, root: Path, data_dir: Path) -> str:
    """Return the public interface of the checkout in ``root``, as JSON."""
    settings = {"DJANGO_SETTINGS_MODULE": "phlareweb.settings", "PHLARE_DATA_DIR": str(data_dir)}
    environment = {**clean_environment(), **settings, "PYTHONPATH": str(root)}
    return subprocess.check_output([programs / "python", "-P", HERE / "surface.py"], env=environment, text=True)


def expected_reads(release: Path) -> Transcript:
    """Return the recorded queries of a release. Where its result was wrong, a later release's takes its place."""
    steps = Transcript.load(release / "reads.json.xz").steps
    corrections = release / "corrected.json.xz"
    corrected = {step.name: step for step in Transcript.load(corrections).steps} if corrections.exists() else {}
    return Transcript([corrected.get(step.name, step) for step in steps])


def unpack_data(release: Path, folder: Path) -> Path:
    """Extract the data directory of a release into ``folder``, and return its path."""
    with tarfile.open(release / "data.tar.xz") as archive:
        # Debian 12's Python has no extraction filters yet.
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(folder)
    return folder / "data"


@dataclass
class Player:
    """A user of a running cluster."""

    cluster: Cluster
    programs: Path  #: the ``bin`` folder of the installation

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.cluster.port}"

    @property
    def folder(self) -> Path:
        """The working directory of commands. Default service names depend on its name."""
        return self.cluster.data_dir.with_name("checkout")

    def write(self, files: Mapping[str, str]) -> None:
        self.folder.mkdir(exist_ok=True)
        for name, text in files.items():
            (self.folder / name).write_text(text)

    def play(self, step: Step) -> dict[str, Any]:
        """Run a step and return its result."""
        return step.result_of(*(self._request(step) if step.path else self._run(step)))

    def require(self, step: Step) -> None:
        """Run a step that must succeed."""
        result = self.play(step)
        assert result["code"] in (0, 200, 202, 204), (step.name, result)

    def breaks(self, step: Step) -> list[str]:
        """Run a step and return the differences from its recorded result."""
        if step.is_polled:
            with suppress(AssertionError):
                wait_for(lambda: not step.breaks(self.play(step)), step.name)
        return step.breaks(self.play(step))

    def _request(self, step: Step) -> tuple[int, bytes]:
        """Send a request. Redirects are followed, because a page may move."""
        body = step.body
        if body and step.content_type == "application/json":
            body = body.replace(b"$URL", self.url.encode())
        headers = {"Content-Type": step.content_type}
        request = urllib.request.Request(self.url + step.path, body, headers, method=step.method)
        try:
            response = _OPENER.open(request, timeout=HANG_SECONDS)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return response.status, response.read()

    def _run(self, step: Step) -> tuple[int, bytes]:
        inherited = clean_environment()
        environment = {
            **inherited,
            **self.cluster.environment,
            "PATH": f"{self.programs}:{inherited['PATH']}",
            "PHLARE_LOG_LEVEL": "warning",
            "PHLARE_URL": self.url,
            "PHLARE_DATA_DIR": str(self.cluster.data_dir),
            **{name: value.replace("$URL", self.url) for name, value in step.variables.items()},
        }
        done = subprocess.run(
            step.command, cwd=self.folder, env=environment, input=b"", stdout=subprocess.PIPE, timeout=HANG_SECONDS
        )
        return done.returncode, done.stdout


_OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
