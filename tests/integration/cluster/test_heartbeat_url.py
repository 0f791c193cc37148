"""The heartbeat URL is requested only while pushes are stored, checks run and messages are delivered."""

from contextlib import contextmanager

import pytest

from tests.support.clients.scripted_server import ScriptedResponse, serving
from tests.support.cluster.cluster import Cluster
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.release]


def test_each_broken_step_withholds_the_heartbeat_until_it_is_repaired(tmp_path):
    with serving(ScriptedResponse(200)) as monitor, serving(ScriptedResponse(404), ScriptedResponse(200)) as chat:
        urls = {"PHLARE_HEARTBEAT_URL": f"{monitor.url}/ping/s3cret", "PHLARE_ALERT_WEBHOOK": chat.url}
        cluster = Cluster(
            tmp_path,
            arguments=("--ingesters=1", "--zones=1", "--replication-factor=1", "--web-workers=1"),
            environment={**urls, "PHLARE_TICK_SECONDS": "0.3"},
        )

        def wait_for_heartbeat(count):
            wait_for(lambda: len(monitor.requests) > count, "a heartbeat")

        def wait_until_withheld(reason):
            def is_last_reason():
                lines = [line for line in cluster.log()[start:].splitlines() if "heartbeat_url_withheld" in line]
                return bool(lines) and reason in lines[-1]

            wait_for(is_last_reason, reason)

        @contextmanager
        def failing_receiver():
            assert b"HTTP 404" in cluster.request("POST", "/api/v1/receivers/webhook/test")[1]
            yield
            assert b"accepted" in cluster.request("POST", "/api/v1/receivers/webhook/test")[1]

        cluster.start()
        try:
            wait_for_heartbeat(0)
            start = len(cluster.log())
            with failing_receiver():
                wait_until_withheld("the receiver webhook")
                count = len(monitor.requests)
                with cluster.halted("worker"):
                    wait_until_withheld("checks for findings")
                    with cluster.halted("ingester-0"):
                        wait_until_withheld("pushes are rejected")
                wait_until_withheld("the receiver webhook")
                assert len(monitor.requests) == count
            wait_for_heartbeat(count)
            assert {path for path, _, _ in monitor.requests} == {"/ping/s3cret"}
            assert "s3cret" not in cluster.log()
        finally:
            cluster.kill_everything()
