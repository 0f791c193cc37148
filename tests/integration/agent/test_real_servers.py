"""Against real servers, each client reports the address that has failed, and the server's own code."""

from __future__ import annotations

import getpass
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from urllib.parse import urlsplit

import pymysql
import pytest
import redis

from tests.integration.agent.programs.unescaped_passwords import NO_DNS
from tests.integration.agent.receiver import ProfileReceiver
from tests.support.clients.toolchains import python_with, require
from tests.support.cluster import postgresql
from tests.support.cluster.cluster import free_port
from tests.support.cluster.queue_redis import QueueRedis
from tests.support.ring.real_redis import server_binary
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

MYSQL_DRIVERS = ("aiomysql==0.3.2", "mysql-connector-python==26.10.0", "mysqlclient==2.3.2", "PyMySQL==1.2.4")


@contextmanager
def running(port: int, folder: Path, *command: object) -> Iterator[int]:
    """Yield the process id of a server once it accepts connections."""

    def is_listening() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with subprocess.Popen(list(map(str, command)), cwd=folder) as process:
        try:
            wait_for(is_listening, f"{command[0]} listens")
            yield process.pid
        finally:
            process.kill()


def redis_options(port: int) -> tuple[object, ...]:
    return "--bind", "127.0.0.1", "--port", port


def attempts(
    receiver: ProfileReceiver, calls: int, *arguments: object, python: object = sys.executable
) -> dict[str, str]:
    """Run the program, and return the only attempt of each call."""
    receiver.profile(list(map(str, (python, "real_servers.py", *arguments))))
    wait_for(lambda: receiver.total("outcomes") == calls, "all calls arrive")
    of_calls = [sample for sample in receiver.select("attempts") if "task" in sample.labels]
    assert sum(sample.value for sample in of_calls) == calls, of_calls
    return {sample.labels["task"]: sample.functions[0] for sample in of_calls}


@pytest.mark.release
def test_each_mysql_driver_tells_a_bad_statement_from_a_lost_server(receiver: ProfileReceiver, tmp_path: Path) -> None:
    port, python = free_port(), python_with(*MYSQL_DRIVERS)
    server = require("/usr/sbin/mariadbd"), "--no-defaults", "--skip-grant-tables", f"--user={getpass.getuser()}"
    options = f"--datadir={tmp_path}", "--socket=socket", "--bind-address=127.0.0.1", f"--port={port}"
    with running(port, tmp_path, *server, *options), socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        closed_port = closed.getsockname()[1]
        with pymysql.connect(host="127.0.0.1", port=port, user="root") as connection:
            connection.query("CREATE DATABASE shop")
            connection.query("CREATE TABLE shop.orders (item int, price int NOT NULL)")
        seen = attempts(receiver, 15, "mysql", port, closed_port, python=python)

    for driver in ("aiomysql", "connector", "pure connector", "mysqlclient", "pymysql"):
        assert seen[f"{driver} succeeds"] == f"mysql 127.0.0.1:{port}: ok"
        assert seen[f"{driver} lacks a column"] == f"mysql 127.0.0.1:{port}: MySQL 1364"
        address, _, status = seen[f"{driver} is refused"].partition(": ")
        assert address == f"mysql 127.0.0.1:{closed_port}"
        assert status in ("ECONNREFUSED", "MySQL 2002", "MySQL 2003")


@pytest.mark.release
def test_no_mysql_driver_sends_a_part_of_an_unescaped_password(receiver: ProfileReceiver) -> None:
    receiver.profile([str(python_with(*MYSQL_DRIVERS)), "real_servers.py", "mysql_urls"], **NO_DNS)
    wait_for(lambda: receiver.total("outcomes", task="last"), "all calls arrive")

    assert not [text for text in receiver.texts if "zq" in text.lower()]
    for driver in ("aiomysql", "connector", "pure connector", "mysqlclient", "pymysql"):
        assert any("[unnamed host]" in sample.functions[0] for sample in receiver.select("attempts", task=driver))


@pytest.mark.release
def test_of_several_postgresql_servers_each_has_only_its_own_statuses(receiver: ProfileReceiver) -> None:
    if reason := postgresql.skip_reason():
        pytest.skip(reason)
    with closing(postgresql.ReplicatedDatabase()) as database, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        live, dead = urlsplit(database.url).port, closed.getsockname()[1]
        seen = attempts(receiver, 8, "postgresql", postgresql.USER, live, dead)

    assert {(name.split(maxsplit=2)[2], attempt) for name, attempt in seen.items()} == {
        ("queries", f"postgresql 127.0.0.1:{live}: ok"),
        ("is refused", f"postgresql 127.0.0.1:{dead}: ECONNREFUSED"),
    }


def test_none_of_several_brokers_gets_the_status_of_another(receiver: ProfileReceiver) -> None:
    with socket.socket() as first, socket.socket() as second:
        for closed in (first, second):
            closed.bind(("127.0.0.1", 0))
        ports = first.getsockname()[1], second.getsockname()[1]
        seen = attempts(receiver, 2, "brokers", *ports)

    assert seen == {"single": f"amqp 127.0.0.1:{ports[0]}: ECONNREFUSED", "several": "amqp [cluster]: ECONNREFUSED"}


def test_only_the_dead_node_of_a_redis_cluster_has_errors(receiver: ProfileReceiver, tmp_path: Path) -> None:
    doomed, healthy, first_bus, second_bus = (free_port() for _ in range(4))
    with ExitStack() as stack:
        pids, clients = [], []
        for port, bus, slots in ((doomed, first_bus, (0, 8191)), (healthy, second_bus, (8192, 16383))):
            options = "--cluster-enabled", "yes", "--cluster-port", bus, "--cluster-config-file", f"{port}.conf"
            command = server_binary(), *redis_options(port), *options, "--cluster-node-timeout", 600_000
            pids.append(stack.enter_context(running(port, tmp_path, *command)))
            clients.append(stack.enter_context(redis.Redis("127.0.0.1", port)))
            clients[-1].execute_command("CLUSTER ADDSLOTSRANGE", *slots)
        clients[1].execute_command("CLUSTER MEET", "127.0.0.1", doomed, first_bus)
        wait_for(lambda: all(one.cluster("info")["cluster_state"] == "ok" for one in clients), "the cluster forms")
        seen = attempts(receiver, 8, "cluster", doomed, pids[0])

    for client in ("sync", "async"):
        assert seen[f"{client} before"] == f"redis 127.0.0.1:{doomed}: ok"
        assert seen[f"{client} dead"].startswith(f"redis 127.0.0.1:{doomed}: ECONN")
        assert seen[f"{client} healthy"] == f"redis 127.0.0.1:{healthy}: ok"
        assert seen[f"{client} pipeline"] == "redis [cluster]: ok"


def test_a_master_has_its_name_in_sentinel(receiver: ProfileReceiver, tmp_path: Path) -> None:
    master, sentinel = free_port(), free_port()
    (tmp_path / "sentinel.conf").write_text(f"sentinel monitor carts 127.0.0.1 {master} 1\n")
    with (
        running(master, tmp_path, server_binary(), *redis_options(master)),
        running(sentinel, tmp_path, server_binary(), "sentinel.conf", "--sentinel", *redis_options(sentinel)),
    ):
        seen = attempts(receiver, 4, "sentinel", sentinel)

    for client in ("sync", "async"):
        assert seen[f"{client} carts"] == "redis carts (Sentinel master): ok"
        assert seen[f"{client} lost"] == "redis lost (Sentinel master): Redis NOMASTER"


def test_celery_reports_when_tasks_are_due_and_which_it_discards(receiver: ProfileReceiver) -> None:
    with QueueRedis() as broker:
        receiver.profile([sys.executable, "real_servers.py", "celery", broker.url])
    wait_for(lambda: receiver.total("outcomes", task="mail"), "the last task arrives")

    assert {sample.functions[0]: sample.value for sample in receiver.select("events")} == {
        "mail to later: due in 5 min": 1,
        "mail to celery: revoked": 1,
        "invoice to celery: unknown": 1,
    }


def test_dramatiq_reports_held_tasks_and_sends_each_once_when_it_is_due(receiver: ProfileReceiver) -> None:
    with QueueRedis() as broker:
        receiver.profile([sys.executable, "real_servers.py", "dramatiq", broker.url])
    wait_for(lambda: receiver.total("outcomes", task="mail"), "the task arrives")

    assert {sample.functions[0]: sample.value for sample in receiver.select("events")} == {
        "mail to later: held for 0 min": 1,
        "mail to later: held for 5 min": 1,
    }
    assert sum(sample.value for sample in receiver.samples if sample.labels["__name__"] == "tasks_sent") == 1
