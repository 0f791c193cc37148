"""The processes that ``up`` runs."""

import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from phlareweb.server.up.plan import Options, Probe, plan, shared_environment

OPTIONS = Options(
    data_dir=Path("/data"),
    bind="0.0.0.0",
    port=4040,
    grpc_port=4317,
    ingesters=3,
    zones=3,
    replication_factor=3,
    web_workers=1,
    leave_timeout_seconds=60.0,
    redis_command=("valkey-server",),
)


def names(options: Options) -> list[str]:
    return [process.rules.name for process in plan(options)]


def test_the_default_is_everything_a_database_needs():
    expected = [
        "redis",
        "migrate",
        "kernels",
        "static",
        "web",
        "ingester-0",
        "ingester-1",
        "ingester-2",
        "worker",
        "beat",
    ]
    assert names(OPTIONS) == expected


def test_completed_tasks_are_omitted():
    left = names(replace(OPTIONS, must_migrate=False, must_compile=False, must_collect=False))
    assert left[:2] == ["redis", "web"]


def test_pages_are_served_while_kernels_are_compiled_and_ingesters_wait_for_the_first_ones():
    processes = {process.rules.name: process for process in plan(OPTIONS)}
    kernels, web, ingester, worker = (processes[name].rules for name in ("kernels", "web", "ingester-0", "worker"))
    assert web.start_stage <= kernels.start_stage + kernels.overlaps_stages < ingester.start_stage
    assert ingester.start_stage <= web.start_stage + web.overlaps_stages < worker.start_stage
    assert processes["kernels"].probe is Probe.KERNELS


def test_pushes_are_served_before_periodic_work_begins():
    rules = {process.rules.name: process.rules for process in plan(OPTIONS)}
    serving = {rules[name].start_stage for name in ("web", "ingester-0", "ingester-1", "ingester-2")}
    assert max(serving) < min(rules["worker"].start_stage, rules["beat"].start_stage)


def test_external_redis_disables_the_embedded_redis():
    assert "redis" not in names(replace(OPTIONS, redis_command=None))


def test_the_web_processes_serve_grpc_beside_http():
    (web,) = [process for process in plan(OPTIONS) if process.rules.name == "web"]
    assert (web.environment["PHLARE_GRPC_BIND"], web.environment["PHLARE_GRPC_PORT"]) == ("0.0.0.0", "4317")


def test_stop_order_is_web_beat_worker_ingester_redis():
    stages: dict[int, set[str]] = {}
    for process in plan(OPTIONS):
        if not process.rules.is_task:
            stages.setdefault(process.rules.stop_stage, set()).add(process.rules.name.split("-")[0])
    assert [stages[stage] for stage in sorted(stages)] == [{"web"}, {"beat"}, {"worker"}, {"ingester"}, {"redis"}]


@pytest.mark.parametrize(
    ("ingesters", "zones", "expected"),
    [
        pytest.param(3, 3, ["zone-a", "zone-b", "zone-c"], id="one in each zone"),
        pytest.param(4, 2, ["zone-a", "zone-b", "zone-a", "zone-b"], id="in turn"),
        pytest.param(2, 1, ["zone-a", "zone-a"], id="all in one"),
    ],
)
def test_ingesters_are_spread_over_the_zones(ingesters, zones, expected):
    processes = plan(replace(OPTIONS, ingesters=ingesters, zones=zones))
    found = [process.environment["PHLARE_ZONE"] for process in processes if "PHLARE_ZONE" in process.environment]
    assert found == expected


def test_an_ingester_is_one_process_that_reads_its_own_queues():
    (ingester,) = [process for process in plan(OPTIONS) if process.rules.name == "ingester-1"]
    command = " ".join(ingester.command)
    assert "-P solo" in command
    assert "-Q ingester.ingester-1,ingester.ingester-1.read" in command
    assert ingester.environment["PHLARE_INSTANCE_ID"] == "ingester-1"
    assert ingester.environment["PHLARE_ROLE"] == "ingester"


def test_an_ingester_gets_longer_to_stop_than_its_flush_may_take():
    (ingester,) = [process for process in plan(OPTIONS) if process.rules.name == "ingester-0"]
    assert ingester.rules.stop_timeout_seconds > OPTIONS.leave_timeout_seconds


def test_all_processes_share_the_data_and_the_metrics():
    shared = shared_environment(OPTIONS)
    assert shared["PHLARE_DATA_DIR"] == "/data"
    assert shared["PROMETHEUS_MULTIPROC_DIR"] == "/data/metrics"
    assert shared["PHLARE_REPLICATION_FACTOR"] == "3"


def test_freed_arrays_are_returned_to_the_operating_system_at_once():
    freed_columns = (
        "import numpy as np\n"
        "def rss():\n"
        "    return int(open('/proc/self/statm').read().split()[1]) * 4096\n"
        "before, kept = rss(), []\n"
        "for _ in range(20):\n"
        "    columns = [np.ones(1 << 18) for _ in range(10)]\n"
        "    kept += [np.ones(1000)]\n"
        "del columns\n"
        "print(rss() - before)\n"
    )
    environment = {**os.environ, **shared_environment(OPTIONS)}
    done = subprocess.run([sys.executable, "-c", freed_columns], env=environment, capture_output=True, check=True)
    assert int(done.stdout) < 4 << 20


@pytest.mark.parametrize(
    ("bind", "url"),
    [
        pytest.param("127.0.0.1", "http://127.0.0.1:4040", id="an address"),
        pytest.param("0.0.0.0", "http://127.0.0.1:4040", id="every address is shown as this machine"),
        pytest.param("::", "http://[::1]:4040", id="also in IPv6"),
        pytest.param("::1", "http://[::1]:4040", id="IPv6 is bracketed"),
        pytest.param("profiles.example", "http://profiles.example:4040", id="a name"),
    ],
)
def test_the_url_can_be_opened(bind, url):
    assert replace(OPTIONS, bind=bind).url == url


@pytest.mark.parametrize(
    ("zones", "copies", "aware"),
    [
        pytest.param(3, 3, "1", id="a zone for each copy"),
        pytest.param(2, 3, "0", id="too few zones"),
        pytest.param(3, 1, "1", id="more zones than copies"),
    ],
)
def test_zone_awareness_is_enabled_only_with_enough_zones_for_the_replication_factor(zones, copies, aware):
    options = replace(OPTIONS, zones=zones, replication_factor=copies)
    assert shared_environment(options)["PHLARE_RING_ZONE_AWARENESS_ENABLED"] == aware


def test_profiling_itself_makes_each_role_a_service_and_leaves_helpers_alone():
    profiled = plan(replace(OPTIONS, profiles_itself=True))

    services = {one.rules.name: one.environment.get("PHLARE_AGENT_APPLICATION") for one in profiled}
    assert services["web"] == "phlareweb-web"
    assert services["ingester-0"] == services["ingester-1"] == "phlareweb-ingester"
    assert services["migrate"] is services["kernels"] is None
    assert not any("PHLARE_AGENT_URL" in one.environment for one in plan(OPTIONS))
