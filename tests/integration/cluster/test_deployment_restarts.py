"""Tests of a whole deployment, started as deploy/ describes.

It has PostgreSQL, Redis, S3, nginx, two versions of web, three ingesters, two workers and beat.
"""

import re
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager

import grpc
import pytest

from ingest.ui.shell import NAVIGATION
from tests.support.cluster.deployed import INGESTERS, METRICS_TOKEN, PROCESSES, WEBS, WORKERS, Deployment, deployed
from tests.support.cluster.marked_profiles import marked_profile
from tests.support.cluster.pushers import Pushers, PushLedger, audit
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.release]

PUSH = "/api/v1/profiles?__name__=process_cpu&service_name=single"
OPERATOR = "the-token-of-the-operator"


def new_token(deployment: Deployment, name: str) -> str:
    printed = deployment.manage(
        "tokens", "create", "anonymous", "--name", name, "--scope", "push", "--scope", "query", "--yes"
    )
    token = printed.strip()
    for web in WEBS:
        wait_until_taken(deployment, web, token)
    return token


def push_to(deployment: Deployment, web: str, token: str = "") -> int:
    return deployment.ask(web, "POST", PUSH, marked_profile("mark-single"), token)[0]


def wait_until_taken(deployment: Deployment, web: str, token: str) -> None:
    wait_for(lambda: push_to(deployment, web, token) == 200, f"{web} takes a push")


@pytest.fixture(scope="module")
def deployment(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    with deployed(tmp_path_factory.mktemp("deployed")) as made:
        made.token = new_token(made, "agents")
        yield made


@contextmanager
def counted_load(deployment: Deployment, service: str) -> Iterator[Pushers]:
    """Push through the balancer. Afterwards assert that nothing is lost or duplicated, and that a web process responded
    to every push.

    A web process may return 503 for a push that misses its deadline on a busy machine. The balancer itself returns 502
    or 504.
    """
    book, started_ms = PushLedger(service), time.time_ns() // 1_000_000
    # A starting web process accepts connections before it has loaded the site, which is slow on a busy machine.
    with Pushers(deployment, book, service, pushers=6, timeout_seconds=90) as pushers:
        pushers.wait_for_more(6)
        yield pushers
        pushers.wait_for_more(6)
    found = audit(deployment, book, started_ms - 1000)
    print(f"{service}: answers {book.answers}, {len(found.lost)} lost, {len(found.doubled)} doubled")
    assert found.is_clean, found
    assert book.answers.keys() <= {200, 503}, book.answers


def test_each_web_version_serves_the_static_files_of_the_other_version(deployment: Deployment) -> None:
    pages = ["/", "/explore", "/alerts", "/diff", "/upload", "/ring", "/inbox", "/start", "/status"]
    pages += ["/libraries", "/graph", "/report", "/limits", "/tokens", "/api/docs", "/accounts/login/"]
    assert len(pages) == len(NAVIGATION)
    named: dict[str, set[str]] = {web: set() for web in WEBS}
    for web in WEBS:
        for page in pages:
            status, body, _ = deployment.ask(web, "GET", page, token=OPERATOR)
            assert status == 200, (web, page)
            named[web] |= set(re.findall(r'"(/static/[^"]+)"', body.decode()))
    assert len(named["web-0"] ^ named["web-1"]) == 2, "each has a stylesheet of its own"
    for file in named["web-0"] | named["web-1"]:
        responses = [*(deployment.ask(web, "GET", file) for web in WEBS), deployment.request("GET", file)]
        alike = {
            (status, body, got["content-type"].replace('"', ""), got["cache-control"])
            for status, body, got in responses
        }
        assert [status for status, *_ in alike] == [200], file
    assert deployment.request("GET", "/static/phlare/theme.0123456789ab.css")[0] == 404


def test_every_role_serves_its_own_metrics_to_token_holders(deployment: Deployment) -> None:
    def metrics(name: str) -> str:
        status, body, _ = deployment.ask(name, "GET", "/metrics", token=METRICS_TOKEN)
        assert status == 200
        return body.decode()

    for name in PROCESSES:
        assert deployment.probe(name, "/healthz") == 200
        assert deployment.probe(name, "/metrics") == deployment.ask(name, "GET", "/metrics", token="wrong")[0] == 401
    for name in INGESTERS:
        assert re.findall(r'^phlare_ingester_ready\{ingester="(.*)"\}', metrics(name), re.MULTILINE) == [name]
        assert "\nphlare_retention_last_success_timestamp_seconds " not in metrics(name)
    assert all("\nprocess_cpu_seconds_total " in metrics(name) for name in (*WORKERS, "beat"))


def test_the_balancer_forwards_large_bodies_and_grpc(deployment: Deployment) -> None:
    status, _, headers = deployment.request("POST", PUSH, bytes(2 << 20))  # nginx's default limit is 1 MiB
    assert (status, headers["content-type"]) == (400, "application/json"), "web has read it, and it is no profile"
    trust = grpc.ssl_channel_credentials(deployment.certificate.read_bytes())
    address = f"127.0.0.1:{deployment.grpc_ports['nginx']}"
    with grpc.secure_channel(address, trust, [("grpc.enable_http_proxy", 0)]) as channel:
        assert channel.unary_unary("/grpc.health.v1.Health/Check")(b"", timeout=60) == b"\x08\x01"  # SERVING


def test_a_restart_of_one_process_causes_no_lost_push_or_balancer_error(deployment: Deployment) -> None:
    killed = ("web-1", "ingester-1", "worker-1")
    with counted_load(deployment, "restarts") as pushers:
        for name in PROCESSES:
            deployment.stop(name, signal.SIGKILL if name in killed else signal.SIGTERM)
            pushers.wait_for_more(6)
            deployment.start(name)
            deployment.wait_until_ready(name)


def test_web_started_without_postgresql_accepts_pushes_but_no_revoked_token(deployment: Deployment) -> None:
    revoked = new_token(deployment, "leaked")
    with counted_load(deployment, "database"):
        deployment.manage("tokens", "revoke", revoked[: len("phl_mfzwizlt")])
        deployment.database.shut()
        try:
            for web, access_enabled in zip(WEBS, "10", strict=True):
                deployment.stop(web)
                deployment.start(web, PHLARE_ACCESS_ENABLED=access_enabled)
                deployment.wait_until_ready(web)
            wait_until_taken(deployment, "web-0", deployment.token)
            assert push_to(deployment, "web-0", revoked) == push_to(deployment, "web-0") == 401
            wait_until_taken(deployment, "web-1", "")
        finally:
            deployment.database.open()
    deployment.stop("web-1")
    deployment.start("web-1")
    deployment.wait_until_ready("web-1")


def test_without_redis_all_processes_are_live_but_not_ready(deployment: Deployment) -> None:
    with counted_load(deployment, "redis"):
        deployment.stop("redis", signal.SIGKILL)
        for name in ("worker-0", "beat"):
            assert (deployment.probe(name), deployment.probe(name, "/healthz")) == (503, 200)
        deployment.start_redis()
        deployment.wait_until_ready(*PROCESSES)
