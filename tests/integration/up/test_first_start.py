"""``up`` without compiled kernels serves pages at once, acknowledges no push too early, and accepts pushes before all
kernels are compiled.
"""

import os
import shutil
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import grpc
import pytest

from ingest.jit import kernel_cache
from ingest.jit.compilation import DIRECT_KERNELS, first_kernel_modules
from tests.support.cluster.cluster import Cluster, free_port
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.slow]

AS_A_BROWSER = {"Accept": "text/html"}


class Unfinished:
    """A kernel module that loads only when the test allows it: its cache files are pipes without a writer."""

    def __init__(self, cache: Path, module: str) -> None:
        self._folder = cache / kernel_cache.content_key(kernel_cache.source_file(module))
        for mark in self._folder.glob("compiled"):
            mark.unlink()
        self._indexes = {path: path.read_bytes() for path in self._folder.glob("*.nbi")}
        for path in self._indexes:
            path.unlink()
            os.mkfifo(path)

    @property
    def is_compiled(self) -> bool:
        return any(self._folder.glob("compiled"))

    def finish(self) -> None:
        """Restore the files, and feed any reader that is blocked on a pipe."""
        for path, content in self._indexes.items():
            pipe = path.with_suffix(".pipe")
            os.link(path, pipe)
            path.with_suffix(".whole").write_bytes(content)
            path.with_suffix(".whole").replace(path)
            with suppress(OSError), open(os.open(pipe, os.O_WRONLY | os.O_NONBLOCK), "wb") as waiting:
                waiting.write(content)
        wait_for(lambda: self.is_compiled, "the compiler continues")


@pytest.fixture
def cache(tmp_path: Path) -> Path:
    for module in kernel_cache.kernel_modules():
        folder = kernel_cache.folder(kernel_cache.source_file(module))
        assert folder is not None
        shutil.copytree(folder, tmp_path / "kernels" / folder.name)
    return tmp_path / "kernels"


@pytest.fixture
def cluster(tmp_path: Path, cache: Path) -> Iterator[Cluster]:
    environment = {"NUMBA_CACHE_DIR": str(cache)}
    made = Cluster(tmp_path / "data", arguments=("--ingesters=1",), environment=environment, grpc_port=free_port())
    yield made
    made.kill_everything()


def test_the_first_start_serves_progress_pages_and_rejects_pushes_until_required_kernels_are_compiled(
    cluster: Cluster, cache: Path
) -> None:
    needed, direct = Unfinished(cache, "ingest.profiles.record.body_kernels"), Unfinished(cache, DIRECT_KERNELS)
    total, started_ms = len(first_kernel_modules()), time.time_ns() // 1_000_000
    labels, profile = {"service_name": "first"}, marked_profile("mark-taken")

    def serves() -> bool:
        with suppress(OSError):
            return cluster.request("GET", "/healthz")[0] == 200
        return False

    def push_nothing_by_grpc() -> bytes:
        with grpc.insecure_channel(f"127.0.0.1:{cluster.grpc_port}") as channel:
            return channel.unary_unary("/push.v1.PusherService/Push")(b"", timeout=60, wait_for_ready=True)

    with ThreadPoolExecutor(1) as pool:
        starting = pool.submit(cluster.start)
        try:
            wait_for(serves, "the web server responds")
            status, page, headers = cluster.request("GET", "/explore", headers=AS_A_BROWSER)
            assert (status, headers["refresh"]) == (503, "2")
            assert f'<progress value="{total - 1}" max="{total}">' in page.decode()
            assert cluster.request("GET", "/start", headers=AS_A_BROWSER)[0] == 200
            assert b'"state":"starting"' in cluster.request("GET", "/api/v1/health")[1]
            assert push(cluster, marked_profile("mark-refused"), labels) == 503
            status, said, headers = cluster.request("POST", "/ingest?name=large", b"main;work 1\n" * 1_000_000)
            assert (status, headers["retry-after"]) == (503, "2")
            assert f"{total - 1} of {total} parts are compiled" in said.decode()
            with pytest.raises(grpc.RpcError, match=r"(?s)UNAVAILABLE.*parts are compiled"):
                push_nothing_by_grpc()
        finally:
            needed.finish()
        starting.result()

    assert cluster.request("GET", "/explore", headers=AS_A_BROWSER)[0] == 200
    assert push(cluster, profile, labels) == 200
    with pytest.raises(grpc.RpcError, match="contains no profile"):
        push_nothing_by_grpc()
    assert not direct.is_compiled
    direct.finish()
    assert push(cluster, profile, labels) == 200
    counted = counted_marks(cluster, "first", started_ms - 1000, time.time_ns() // 1_000_000 + 60_000)
    assert counted == ({"mark-taken": 1}, True), "both ways make the same record of a profile"
