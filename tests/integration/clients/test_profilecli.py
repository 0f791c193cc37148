"""Unmodified profilecli against a real server: ``make profilecli PROFILECLI=<path of the program>``.

Some of its modules are not in the registries, so build it from a Pyroscope 2.2.1 checkout with ``go build
./cmd/profilecli``, which takes a few minutes. Without the variable these tests are not collected. ``test_go_client.py``
sends the same requests through the same library.
"""

import json
import os
import subprocess
from pathlib import Path

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

RECORDINGS = Path(__file__).parents[3] / "ingest" / "demo" / "recordings"
SELECTOR = '--query={service_name="by-profilecli"}'


class Profilecli:
    """Runs profilecli in its own working directory."""

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self.url = f"http://127.0.0.1:{cluster.port}"
        self.folder = folder

    def __call__(self, *arguments: str) -> str:
        """Run profilecli and return its output."""
        done = subprocess.run(
            [os.environ["PHLARE_PROFILECLI"], *arguments, f"--url={self.url}"],
            cwd=self.folder, capture_output=True, text=True, timeout=HANG_SECONDS, check=False,
        )  # fmt: skip
        assert done.returncode == 0, done.stderr[-2000:]
        return done.stdout


@pytest.fixture(scope="module")
def profilecli(shared_cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Profilecli:
    """The program, after it uploaded two profiles of two pods."""
    program = Profilecli(shared_cluster, tmp_path_factory.mktemp("profilecli"))
    for number in (1, 2):
        program(
            "upload", str(RECORDINGS / f"go_cpu_{number}.pb.gz"), "--override-timestamp",
            "--extra-labels=service_name=by-profilecli", f"--extra-labels=pod=p{number}",
        )  # fmt: skip
    wait_for(lambda: "by-profilecli" in program("query", "series", SELECTOR), "the uploaded profiles are queryable")
    return program


def test_ready(profilecli: Profilecli) -> None:
    profilecli("ready")


# With --protocol=grpc, profilecli uses HTTP/2 only over TLS, which needs a proxy in front of the gRPC port.
@pytest.mark.parametrize("protocol", ["connect", "grpc-web"])
def test_query_series(profilecli: Profilecli, protocol: str) -> None:
    printed = profilecli("query", "series", SELECTOR, "--label-names=pod", f"--protocol={protocol}")
    assert "p1" in printed
    assert "p2" in printed


def test_query_label_values_cardinality(profilecli: Profilecli) -> None:
    lines = profilecli("query", "label-values-cardinality", SELECTOR).splitlines()
    counts = {cells[1].strip(): cells[2].strip() for line in lines if len(cells := line.split("|")) > 2}
    assert (counts["pod"], counts["service_name"]) == ("2", "1")


def test_query_top(profilecli: Profilecli) -> None:
    document = json.loads(profilecli("query", "top", SELECTOR, "--label-names=pod", "--output=json"))
    totals = {one["labels"]["pod"]: one["total"] for one in document["series"]}
    assert set(totals) == {"p1", "p2"}
    assert min(totals.values()) > 0


def test_query_profile(profilecli: Profilecli) -> None:
    assert "cpu/nanoseconds" in profilecli("query", "profile", SELECTOR)
    assert "cpu/nanoseconds" in profilecli("query", "profile", SELECTOR, "--function-names-only")
    assert "cpu/nanoseconds" in profilecli("query", "profile", SELECTOR, "--stacktrace-selector=runtime.main")
    profilecli("query", "profile", SELECTOR, "--output=pprof=./cpu.pprof")
    assert (profilecli.folder / "cpu.pprof").stat().st_size > 1000


def test_query_go_pgo(profilecli: Profilecli) -> None:
    profilecli("query", "go-pgo", SELECTOR, "--output=pprof=./default.pgo")
    assert (profilecli.folder / "default.pgo").stat().st_size > 500


def test_query_exemplars(profilecli: Profilecli) -> None:
    document = json.loads(profilecli("query", "exemplars", "profile", SELECTOR, "--output=json"))
    (exemplar, *_) = document["exemplars"]
    printed = profilecli("query", "profile", SELECTOR, f"--profile-id={exemplar['profile_id']}")
    assert "cpu/nanoseconds" in printed
