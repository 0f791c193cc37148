"""Real runs of short scripts before and after an upgrade of a library, for the scoreboard of verdicts.

``python -m tests.support.comparing.upgrades`` installs the versions, and renews the recordings.
"""

from __future__ import annotations

import lzma
import re
import subprocess
import sys
import tempfile
from functools import cache
from pathlib import Path
from random import Random
from typing import NamedTuple

import msgspec

from phlareweb.common.proto import profile_pb2
from tests.integration.agent.receiver import environment, receiving
from tests.support.comparing.traffic import Traffic
from tests.support.drill.recording import RecordedProfile, profiles_of

RECORDINGS = Path(__file__).parents[2] / "recordings" / "upgrades.msgpack.xz"
_RECORDED_RUNS, _COMPARED_RUNS, _RUN_SECONDS = 24, 16, 20
_NEEDED = ("process_cpu", "calls", "call_durations", "call_backlog", "runs")
_PREPARE = "import requests\nrequests.Request('GET', 'https://example.com/', params={'q': 1}).prepare()\n"
_RENDER = "import jinja2\nfor n in range(100): jinja2.Template('{% for n in ns %}{{ n }}{% endfor %}').render(ns=[n])\n"


class RecordedScript(NamedTuple):
    """A script with one version of its library."""

    requirement: str
    source: str

    def replay(self, traffic: Traffic, rng: Random, **labels: str) -> None:
        """Add some of the recorded runs, in a random order."""
        for number, run in enumerate(rng.sample(_recordings()[self.requirement], _COMPARED_RUNS)):
            profiles = [profile_pb2.Profile.FromString(recorded.pprof) for recorded in run]
            shift_ns = (traffic.start_ms + 1000 * _RUN_SECONDS * number) * 10**6 - profiles[0].time_nanos
            for recorded, profile in zip(run, profiles, strict=True):
                profile.time_nanos += shift_ns
                series = tuple(sorted((dict(recorded.labels) | labels).items()))
                traffic.profiles.append((series, profile.SerializeToString()))


#: From 2.32, requests imports its detector of encodings inside a new function. Up to 2.32.4, importing it also loads
#: the root certificates.
REQUESTS = {version: RecordedScript(f"requests=={version}", _PREPARE) for version in ("2.31.0", "2.32.3", "2.32.5")}
JINJA = {version: RecordedScript(f"jinja2=={version}", _RENDER) for version in ("3.0.3", "3.1.6")}


@cache
def _recordings() -> dict[str, list[list[RecordedProfile]]]:
    return msgspec.msgpack.decode(lzma.decompress(RECORDINGS.read_bytes()), type=dict[str, list[list[RecordedProfile]]])


def _record_run(folder: Path) -> list[RecordedProfile]:
    with receiving() as receiver:
        command = [*receiver.phlare_run("--service", "shop"), str(folder / "venv/bin/python"), "job.py"]
        # The uploader has sent everything when it closes stderr.
        subprocess.run(command, cwd=folder, env=environment(), check=True, capture_output=True)
    profiles = (profile for body in receiver.bodies for profile in profiles_of(body, 0))
    return [profile for profile in profiles if dict(profile.labels)["__name__"] in _NEEDED]


def record() -> None:
    """The versions take turns, so that all meet the same load."""
    with tempfile.TemporaryDirectory(prefix="drill-") as root:
        folders = {}
        for requirement, source in (*REQUESTS.values(), *JINJA.values()):
            folder = folders[requirement] = Path(root, re.sub(r"\W", "_", requirement))
            subprocess.run([sys.executable, "-m", "venv", "--without-pip", folder / "venv"], check=True)
            install = [sys.executable, "-m", "uv", "pip", "install", "--quiet", "--compile-bytecode"]
            subprocess.run([*install, "--python", folder / "venv/bin/python", requirement], check=True)
            (folder / "job.py").write_text(source)
        rounds = [{name: _record_run(folder) for name, folder in folders.items()} for _ in range(_RECORDED_RUNS)]
    runs = {name: [one[name] for one in rounds] for name in folders}
    RECORDINGS.write_bytes(lzma.compress(msgspec.msgpack.encode(runs)))


if __name__ == "__main__":
    record()
