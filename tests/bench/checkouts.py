"""Runs the servers of this checkout and of another, such as the last release, for benchmarks that compare them."""

from __future__ import annotations

import argparse
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.bench.fleet.recording import Upload, load, record
from tests.bench.size import sized
from tests.support.cluster.cluster import ROOT, Cluster, clean_environment


def argument_parser(description: str) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--beside", type=Path, help="another checkout, with its .venv")
    parser.add_argument("--recording", type=Path, help="a folder of uploads; it is recorded if it does not exist")
    return parser


def checkouts(options: argparse.Namespace) -> dict[str, Path]:
    return {"this checkout": ROOT} | ({"other checkout": options.beside.absolute()} if options.beside else {})


def recorded_uploads(options: argparse.Namespace, scratch: Path) -> list[Upload]:
    folder = options.recording or scratch / "recording"
    if not folder.exists():
        record(folder, Path(sys.executable).with_name("phlare"), sized(400, 12), with_tracing=True)
    return load(folder)


@contextmanager
def running(
    checkout: Path, data_dir: Path, web_workers: int = 2, grpc_port: int = 0, **environment: str
) -> Iterator[Cluster]:
    """Run ``up`` with three replicas."""
    cluster = Cluster(data_dir, grpc_port=grpc_port, arguments=(f"--web-workers={web_workers}",))
    command = [checkout / ".venv/bin/phlareweb", "up", f"--port={cluster.port}", f"--grpc-port={grpc_port}"]
    command += [f"--data-dir={data_dir}", *cluster.arguments]
    data_dir.mkdir(parents=True)
    with (data_dir / "up.log").open("wb") as log:
        environment = clean_environment() | environment
        cluster._supervisor = subprocess.Popen(command, cwd=checkout, env=environment, stdout=log, stderr=log)
    try:
        cluster.wait_until_ready()
        cluster.wait_until_whole(3)
        yield cluster
    finally:
        cluster.kill_everything()
