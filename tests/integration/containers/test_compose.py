"""Every service of the compose file, with its command, variables, volumes, dependencies and health check.

Compose itself resolves the file. One Debian image stands in for those of PostgreSQL and Valkey.
"""

import json
import os
import shutil
import subprocess
import time
from collections.abc import Iterator
from graphlib import TopologicalSorter
from pathlib import Path
from typing import Any

import pytest

from tests.support.cluster.launcher import ROOT
from tests.support.cluster.marked_profiles import counted_marks, marked_profile, push
from tests.support.hosts.containers import Container, Engine, engine
from tests.support.hosts.images import Image, build
from tests.support.hosts.units import settings_of
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

STAND_IN = """
FROM debian:trixie-slim
RUN apt-get update && apt-get install -y --no-install-recommends postgresql valkey-server
ENV PATH=/usr/lib/postgresql/17/bin:$PATH
RUN install -d -o 10001 /data /var/lib/postgresql/data /run/postgresql && useradd --uid 10001 service
USER 10001:10001
"""
#: Imitates how the entry point of PostgreSQL's image handles its variables.
POSTGRES = """
export PGDATA=/var/lib/postgresql/data
if [ ! -e $PGDATA/PG_VERSION ]; then
    echo "$POSTGRES_PASSWORD" >/tmp/password && initdb -E UTF8 -U "$POSTGRES_USER" --pwfile=/tmp/password || exit
    echo "host all all all scram-sha-256" >>$PGDATA/pg_hba.conf
    echo "CREATE DATABASE $POSTGRES_DB" | postgres --single postgres
fi
exec postgres -c listen_addresses='*'
"""


@pytest.fixture(scope="module")
def stand_in(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Image]:
    built = build(STAND_IN, ROOT, tmp_path_factory.mktemp("stand-in") / "root")
    yield built
    shutil.rmtree(built.root)


def resolved_services() -> dict[str, Any]:
    folder = ROOT / "deploy" / "compose"
    compose = ["docker-compose"] if shutil.which("docker-compose") else ["docker", "compose"]
    options = ["-f", str(folder / "compose.yaml"), "--env-file", str(folder / ".env.example")]
    secrets = {name: f"the-{name}" for name, (value,) in settings_of(folder / ".env.example").items() if not value}
    resolved = subprocess.check_output([*compose, *options, "config", "--format=json"], env={**os.environ, **secrets})
    return dict(json.loads(resolved)["services"])


class Project:
    """The containers of the compose file."""

    def __init__(self, host: Engine, services: dict[str, Any], image: Image, stand_in: Image) -> None:
        self._host, self._services = host, services
        self._image, self._stand_in = image, stand_in
        self.containers: dict[str, Container] = {}

    def up(self, *names: str) -> None:
        """Start the named services, or all that are not running, in dependency order. Wait for each."""
        wanted = names or self._services.keys() - self.containers.keys()
        order = TopologicalSorter({name: set(self._services[name].get("depends_on", ())) for name in wanted})
        order.prepare()
        while order.is_active():
            ready = order.get_ready()
            started = [name for name in ready if name in wanted]
            self.containers |= {name: self._run(name) for name in started}
            for name in started:
                wait_for(lambda name=name: self._is_up(name), f"{name} is up")
            order.done(*ready)

    def _run(self, name: str) -> Container:
        service = self._services[name]
        image = self._image if service["image"] == "phlareweb" else self._stand_in
        entrypoint = service.get("entrypoint") or image.entrypoint
        arguments = service.get("command") or ["sh", "-c", POSTGRES]
        volumes = {
            one["target"]: self._host.named_volume(one["source"], image, one["target"])
            for one in service.get("volumes", ())
        }
        return self._host.run(name, image, [*entrypoint, *arguments], service.get("environment", {}), volumes)

    def down(self) -> None:
        """Stop all services, dependants first."""
        needs = {name: set(service.get("depends_on", ())) for name, service in self._services.items()}
        for name in reversed(list(TopologicalSorter(needs).static_order())):
            if (container := self.containers.pop(name)).process.poll() is None:
                container.stop(90)

    def _is_up(self, name: str) -> bool:
        container, check = self.containers[name], self._services[name].get("healthcheck")
        status = container.process.poll()
        if check is None:
            assert not status, container.log()
            return status == 0
        return container.execute(*check["test"][1:]).returncode == 0


def test_the_cluster_starts_survives_a_restart_and_is_restored_from_a_backup(
    image: Image, stand_in: Image, tmp_path: Path
) -> None:
    def assert_stored() -> None:
        now_ms, expected = time.time_ns() // 1_000_000, ({"mark-compose": 1}, True)
        web = host.port("web-1", 4040)
        web.token = token
        wait_for(lambda: counted_marks(web, "shop", now_ms - 3_600_000, now_ms) == expected, "the profile is stored")

    def manage(*arguments: str) -> str:
        done = project.containers["worker"].execute("python", "manage.py", *arguments)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout.strip()

    services = resolved_services()
    with engine(tmp_path, list(services)) as host:
        project = Project(host, services, image, stand_in)
        project.up()
        agent, profile = host.port("web-0", 4040), marked_profile("mark-compose")
        assert push(agent, profile, {"service_name": "shop"}) == 401
        agent.token = token = manage("tokens", "create", "anonymous", "--name=agents", "--scope=push", "--scope=query")
        wait_for(lambda: push(agent, profile, {"service_name": "shop"}) == 200, "the token is accepted")
        assert_stored()
        manage("flush")
        project.down()

        for volume in (tmp_path / "volumes").glob("ingester-*"):
            shutil.rmtree(volume)
        project.up()
        assert_stored()
        manage("verify")
        manage("backup", "/tmp/backup")
        backup = tmp_path / "backup"
        subprocess.run(["cp", "--archive", tmp_path / "worker/upper/tmp/backup", backup], check=True)
        project.down()

        shutil.rmtree(tmp_path / "volumes")
        project.up("redis", "postgres", "old-bucket")
        command = [*image.entrypoint, "python", "manage.py", "restore", "/mnt"]
        volumes = {"/mnt": backup, "/srv/bucket": host.named_volume("bucket", image, "/srv/bucket")}
        restore = host.run("migrate", image, command, services["migrate"]["environment"], volumes)
        assert restore.process.wait(HANG_SECONDS) == 0, restore.log()
        project.up()
        assert_stored()
