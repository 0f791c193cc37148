from __future__ import annotations

import shutil
import subprocess
import sysconfig
from collections.abc import Iterator

import pytest

from tests.integration.agent.receiver import ProfileReceiver, receiving
from tests.support.clients.disclosure import disclosed_names, profiler_source
from tests.support.cluster.cluster import ROOT


@pytest.fixture(autouse=True)
def fixed_pace(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """By default, the profiler takes fewer samples on a slower core, so their number would depend on the machine."""
    if not request.node.get_closest_marker("default_pace"):
        monkeypatch.setenv("_PHLARE_PACE", "fixed")


@pytest.fixture
def receiver() -> Iterator[ProfileReceiver]:
    with receiving() as made:
        yield made
    sent = {name for sample in made.samples for name in (*sample.labels, sample.labels["__name__"])}
    # A label that the profiler's code does not mention is the test program's own.
    missing = [name for name in sent - disclosed_names() if f'"{name}"' in profiler_source()]
    assert missing == [], 'these are uploaded, but missing from "What it sends"'


@pytest.fixture(scope="session")
def sanitized(tmp_path_factory: pytest.TempPathFactory) -> list[str]:
    """Build a copy of the package, and return the command prefix that makes a profiled program use it."""
    root = tmp_path_factory.mktemp("sanitized")
    agent = shutil.copytree(ROOT / "phlareweb", root / "phlareweb") / "agent"
    flags = (
        "-shared -fPIC -fvisibility=hidden -g -Wall -Wextra -Werror -fsanitize=address,undefined -fno-sanitize-recover"
    )
    sources = ["-std=gnu23", f"-I{sysconfig.get_path('include')}", *agent.glob("native/*.c")]
    subprocess.run(["gcc", *flags.split(), *sources, "-o", agent / "_native.abi3.so"], check=True)
    runtime = subprocess.check_output(["gcc", "-print-file-name=libasan.so"], text=True).strip()
    variables = [f"LD_PRELOAD={runtime}", "ASAN_OPTIONS=detect_leaks=0", "PYTHONMALLOC=malloc"]
    return ["env", *variables, f"PYTHONPATH={agent / 'injected'}:{root}"]
