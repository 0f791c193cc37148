"""The Dockerfile is built and started with buildah, whose chroot isolation needs no container engine.

No registry is used: the base is a Debian 12 from debootstrap, with conda-forge's Python. It gets the checkout's
compiled kernels, which saves most of the time. ``make containers`` runs the same steps on the Dockerfile's Debian.
"""

import http.client
import json
import os
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import psutil
import pytest

from ingest.jit import kernel_cache
from tests.support.clients.toolchains import cached_build, require
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.launcher import ROOT
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.hosts.images import CERTIFICATES, HOST_CERTIFICATES, bootstrap
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600), pytest.mark.release]

BASE = "python:3.15-slim-bookworm"


class Buildah:
    """Runs buildah with a storage of its own."""

    def __init__(self, folder: Path) -> None:
        storage = [f"--root={folder / 'root'}", f"--runroot={folder / 'run'}", "--storage-driver=vfs"]
        self.command = [require("buildah"), *storage]

    def __call__(self, *arguments: str) -> str:
        done = subprocess.run([*self.command, *arguments], cwd=ROOT, capture_output=True, text=True)
        assert done.returncode == 0, (done.stdout + done.stderr)[-4000:]
        return done.stdout.strip()


@pytest.fixture
def buildah(tmp_path: Path) -> Iterator[Buildah]:
    """A storage with the image ``phlareweb``."""
    if os.geteuid() != 0:
        pytest.skip("building the image needs root")
    require("debootstrap")
    buildah = Buildah(tmp_path / "storage")
    root = cached_build("debian", BASE.encode(), lambda folder: bootstrap(BASE, folder / "root")) / "root"
    base = buildah("from", "scratch")
    buildah("add", base, str(root), "/")
    buildah("add", base, HOST_CERTIFICATES, CERTIFICATES)  # the cached base may come from another machine
    buildah("add", "--chown=10001:10001", base, os.path.realpath(kernel_cache.root()), "/var/cache/phlareweb/kernels")
    buildah("config", f"--env=PIP_CERT={CERTIFICATES}", "--env=PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", base)
    buildah("commit", "--rm", base, "base")
    dockerfile = "deploy/compose/Dockerfile"
    options = ("--isolation=chroot", "--pull-never", "--from=localhost/base", f"--ignorefile={dockerfile}.dockerignore")
    try:
        buildah("build", *options, f"--file={dockerfile}", "--tag=phlareweb", ".")
        yield buildah
    finally:
        shutil.rmtree(tmp_path / "storage", ignore_errors=True)


def test_the_image_serves_with_few_files_and_has_both_commands(buildah: Buildah, tmp_path: Path) -> None:
    config = json.loads(buildah("inspect", "--type=image", "localhost/phlareweb"))["OCIv1"]["config"]
    container = buildah("from", "--pull-never", "--ulimit=nofile=1024:1024", "localhost/phlareweb")
    server = Cluster(tmp_path)  # only its client is used
    run = ("run", "--isolation=chroot", container, "--")
    # The container shares the host's network.
    command = [*config["Entrypoint"], *config["Cmd"], "--bind=127.0.0.1", f"--port={server.port}", "--grpc-port=0"]
    with (tmp_path / "up.log").open("wb") as log:
        process = psutil.Popen([*buildah.command, *run, *command], stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def is_ready() -> bool:
        assert process.poll() is None, server.log()[-4000:]
        with suppress(OSError, http.client.HTTPException):
            return server.request("GET", "/ready")[0] == 200
        return False

    try:
        wait_for(is_ready, "the container is ready", 600)
        with ExitStack() as idle_agents:
            for _ in range(10):
                idle_agents.enter_context(socket.create_connection(("127.0.0.1", server.port)))
            profile = marked_profile("mark-image")
            wait_for(lambda: push(server, profile, {"service_name": "shop"}) == 200, "a push is accepted")
        now_ms = time.time_ns() // 10**6
        expected = ({"mark-image": 1}, True)
        wait_for(lambda: counted_marks(server, "shop", now_ms - 600_000, now_ms) == expected, "a query has it")
        top = buildah(*run, "phlare", "top", '{service_name="shop"}', f"--url=http://127.0.0.1:{server.port}")
        assert "mark-image" in top
        assert "has 1 block" in buildah(*run, "phlareweb", "backup", "/tmp/backup")
    finally:
        for member in (*process.children(recursive=True), process):
            with suppress(psutil.NoSuchProcess):
                member.kill()
        process.wait()
