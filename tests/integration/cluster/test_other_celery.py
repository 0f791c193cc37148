"""The server shares Redis and a shell with a team's own Celery application, and is started with its usual options."""

import json
import os
import socket
import subprocess
import sys
from contextlib import closing

import pytest
from celery import Celery

from tests.support.cluster import launcher
from tests.support.cluster.cluster import clean_environment
from tests.support.cluster.manual_cluster import ManualCluster
from tests.support.cluster.pushers import Pushers, PushLedger, audit
from tests.support.ring.real_redis import server  # noqa: F401
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.release]

TEAM = """
import celery
app = celery.Celery()

@app.task(name="mail")
def mail(number):
    with open("done", "a") as done:
        print(number, file=done)
"""
MAILS = 30
RULE = b"{name: g, query_offset: 0s, rules: [{alert: Always, expr: vector(1)}]}"


@pytest.fixture
def variables(server):  # noqa: F811
    """What the team has in its shell."""
    return {"CELERY_BROKER_URL": f"redis+socket://{server.socket}"}


@pytest.fixture
def cluster(tmp_path, server, variables):  # noqa: F811
    own = {"PHLARE_CELERY_MONITORING_ENABLED": "1", "PHLARE_REPLICATION_FACTOR": "1", "PHLARE_TICK_SECONDS": "1"}
    with closing(ManualCluster(tmp_path, f"unix://{server.socket}", **own, **variables)) as made:
        made.open("a0")
        yield made


@pytest.fixture
def team(tmp_path, variables):
    """The team's application, with a running worker."""
    (tmp_path / "team.py").write_text(TEAM)
    (tmp_path / "done").touch()
    command = [sys.executable, "-m", "celery", "-A", "team", "worker", "-P", "solo", "-n", "team@%h", "-E"]
    environment = {**clean_environment(), **variables, "C_FORCE_ROOT": "1"}
    with (
        open(os.devnull, "w") as null,
        subprocess.Popen(command, cwd=tmp_path, env=environment, stdout=null, stderr=null) as worker,
        Celery(broker=variables["CELERY_BROKER_URL"], set_as_current=False, fixups=[]) as app,
    ):
        try:
            wait_for(lambda: app.control.ping(timeout=1), "the team's worker runs")
            yield app
        finally:
            worker.kill()


def celery(cluster, *arguments):
    """Return the replies to one of Celery's commands, by worker."""
    done = launcher.run(["-m", "celery", "-A", "phlareweb", *arguments, "--json", "--timeout=5"], cluster.environment)
    return {node.partition("@")[0]: reply for node, reply in json.loads(done.stdout or "{}").items()}


def queues_of(cluster):
    return {
        name: {queue["name"] for queue in queues}
        for name, queues in celery(cluster, "inspect", "active_queues").items()
    }


def test_neither_side_loses_a_task_or_obeys_the_other(cluster, team, tmp_path):
    ours = {"a0": {"ingester.a0", "ingester.a0.read"}, "celery": {"phlare.general", "phlare.blocks"}}
    wait_for(lambda: queues_of(cluster) == ours, "only our processes respond, with their own queues")
    ledger = PushLedger()
    with Pushers(cluster, ledger, "load"):
        team.control.add_consumer("mail")
        for command in (("add_consumer", "mail"), ("rate_limit", "ingest.write", "1/h")):
            launcher.run(["-m", "celery", "-A", "phlareweb", "control", *command], cluster.environment)
        for number in range(MAILS):
            team.send_task("mail", [number], queue="mail")
        wait_for(lambda: len((tmp_path / "done").read_text().split()) == MAILS, "the team's tasks have run")
        assert {name for reply in team.control.ping(timeout=2) for name in reply} <= {f"team@{socket.gethostname()}"}
        team.control.shutdown()
    wait_for(lambda: queues_of(cluster) == ours, "our processes still run, with the same queues")
    assert audit(cluster, ledger, cluster.started_ms).is_clean


def test_copied_options_divert_no_queue_and_lose_no_periodic_work(cluster):
    cluster.stop("worker")
    recycling = (
        "-P",
        "prefork",
        "--autoscale=2,1",
        "--max-tasks-per-child=1",
        "-Q",
        "phlare.general,phlare.blocks,mail",
    )
    cluster.start("worker", options=recycling)
    cluster.start("a1", options=("-P", "solo", "-Q", "ingester.a0,ingester.a0.read"))
    cluster.start("beat")
    expected = {name: {f"ingester.{name}", f"ingester.{name}.read"} for name in ("a0", "a1")}
    expected["celery"] = {"phlare.general", "phlare.blocks"}
    wait_for(lambda: queues_of(cluster) == expected, "each process consumes its own queues")
    for name in ("worker", "a1"):
        assert "foreign_queues_ignored" in (cluster.folder / f"{name}.log").read_text()

    assert cluster.request("POST", "/prometheus/config/v1/rules/n", RULE)[0] == 202
    wait_for(lambda: b"Always" in cluster.request("GET", "/prometheus/api/v1/alerts")[1], "the alert fires")
    assert cluster.stop("worker") == [0]
