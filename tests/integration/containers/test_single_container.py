"""One container with one volume, as the ``docker run`` line and the single Kubernetes manifest start it."""

import json
import os
import re
import signal
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest
import yaml

from tests.support.cluster.launcher import ROOT
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.hosts.containers import Container, Engine, Port, engine
from tests.support.hosts.images import Image
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

NAME, DATA = "phlareweb", "/var/lib/phlareweb"
SERVICE = {"service_name": "shop"}


@pytest.fixture
def host(tmp_path: Path) -> Iterator[Engine]:
    with engine(tmp_path, [NAME]) as made:
        yield made


def start(host: Engine, image: Image, volume: Path, environment: Mapping[str, str]) -> Container:
    began = time.monotonic()
    container = host.run(NAME, image, [*image.entrypoint, *image.command], environment, {DATA: volume})

    def is_ready() -> bool:
        assert container.process.poll() is None, container.log()
        return host.port(NAME, 4040).request("GET", "/ready")[0] == 200

    wait_for(is_ready, "the container is ready")
    print(f"ready after {time.monotonic() - began:.1f} s")
    return container


def assert_stored(web: Port, *marks: str) -> None:
    now_ms = time.time_ns() // 1_000_000
    expected = (dict.fromkeys(marks, 1), True)
    wait_for(lambda: counted_marks(web, "shop", now_ms - 3_600_000, now_ms) == expected, f"{marks} are stored")


def push_with_new_token(container: Container, web: Port, mark: str) -> None:
    """Follow the guide's steps to a first profile."""
    profile = marked_profile(mark)
    assert push(web, profile, SERVICE) == 401
    options = ("--name", "agents", "--scope", "push", "--scope", "query")
    created = container.execute("python", "manage.py", "tokens", "create", "anonymous", *options)
    assert created.returncode == 0, created.stderr
    web.token = created.stdout.strip()
    wait_for(lambda: push(web, profile, SERVICE) == 200, "the token is accepted")


def test_docker_run_compiles_nothing_and_keeps_its_data_in_the_volume(host: Engine, image: Image) -> None:
    volume, web = host.named_volume("data", image, DATA), host.port(NAME, 4040)
    container = start(host, image, volume, {})
    assert "phlareweb createsuperuser" in container.log()
    push_with_new_token(container, web, "mark-killed")
    assert_stored(web, "mark-killed")
    script = re.search(r'"(/static/[^"]+\.[0-9a-f]{12}\.js)"', web.request("GET", "/explore")[1].decode())
    assert script is not None
    assert web.request("GET", script[1])[0] == 200
    wait_for(lambda: json.loads(web.request("GET", "/api/v1/health")[1])["state"] == "ok", "the container is healthy")
    assert list((container.folder / "upper").rglob("*.nbc")) == [], "kernels were compiled at run time"
    container.stop(30, signal.SIGKILL)

    container = start(host, image, volume, {})
    assert push(web, marked_profile("mark-stopped"), SERVICE) == 200
    backup = container.execute("python", "manage.py", "backup", "/tmp/backup")
    assert backup.returncode == 0, backup.stderr
    assert container.stop(150) == 0, container.log()

    start(host, image, volume, {})
    assert_stored(web, "mark-killed", "mark-stopped")


def test_the_pod_starts_on_an_empty_disk_and_needs_a_token(host: Engine, image: Image, tmp_path: Path) -> None:
    _, stateful_set = yaml.safe_load_all((ROOT / "deploy" / "single" / "kubernetes.yaml").read_text(encoding="utf-8"))
    pod = stateful_set["spec"]["template"]["spec"]
    [spec] = pod["containers"]
    security = pod["securityContext"]
    assert f"{security['runAsUser']}:{security['runAsGroup']}" == image.user
    assert [mount["mountPath"] for mount in spec["volumeMounts"]] == [DATA]
    # A new ext4 volume after the kubelet has applied fsGroup.
    volume = tmp_path / "disk"
    for folder, mode in ((volume, 0o2775), (volume / "lost+found", 0o2770)):
        folder.mkdir()
        os.chown(folder, 0, security["fsGroup"])
        folder.chmod(mode)

    container = start(host, image, volume, {one["name"]: one["value"] for one in spec["env"]})
    web = host.port(NAME, spec["ports"][0]["containerPort"])
    push_with_new_token(container, web, "mark-pod")
    assert_stored(web, "mark-pod")
    assert container.stop(pod["terminationGracePeriodSeconds"]) == 0, container.log()
