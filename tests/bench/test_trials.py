"""Every benchmark runs to its end at its trial size. Whether it meets its goals is not checked."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from ingest.jit import kernel_cache
from tests.bench.bench_end_to_end import running
from tests.support.cluster.cluster import ROOT
from tests.support.promql.prometheus_servers import storing_prometheus

BENCHMARKS = sorted(path.stem.removeprefix("bench_") for path in Path(__file__).parent.glob("bench_*.py"))
#: Those that every run tries.
USUAL = ("head_block", "ring", "wal")


@pytest.fixture
def arguments(name: str, request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[list[str]]:
    """The benchmark's arguments. The server that it is compared with runs meanwhile."""
    match name:
        case "decode":
            request.getfixturevalue("corpus_dir")
            yield []
        case "first_start":
            yield ["--installed", f"--kernels={kernel_cache.root()}"]
        case "metrics":
            with storing_prometheus(tmp_path) as prometheus:
                yield [prometheus.url]
        case "versus":
            with running(1, tmp_path, web_workers=1) as cluster:
                yield [f"http://127.0.0.1:{cluster.port}", f"--pid={cluster.supervisor_pid}"]
        case _:
            yield []


def test_every_benchmark_can_be_imported() -> None:
    code = "".join(f"import tests.bench.bench_{name}\n" for name in BENCHMARKS)

    subprocess.run([sys.executable, "-c", code], cwd=ROOT, check=True)


@pytest.mark.parametrize(
    "name",
    [
        pytest.param(name, marks=[pytest.mark.xdist_group(name), *[pytest.mark.release] * (name not in USUAL)])
        for name in BENCHMARKS
    ],
)
@pytest.mark.alone
def test_a_benchmark_prints_figures(name: str, arguments: list[str]) -> None:
    command = [sys.executable, "-m", "tests.bench", name, *arguments]
    environment = {**os.environ, "BENCH_TRIAL": "1"}
    with psutil.Popen(command, cwd=ROOT, env=environment, stdout=subprocess.PIPE, text=True) as benchmark:
        try:
            output, _ = benchmark.communicate()
        except BaseException:  # such as the test's timeout
            for process in (*benchmark.children(recursive=True), benchmark):
                with suppress(psutil.NoSuchProcess):
                    process.kill()
            raise

    assert benchmark.returncode == 0
    assert name in {json.loads(line).get("bench") for line in output.splitlines() if line.startswith("{")}
