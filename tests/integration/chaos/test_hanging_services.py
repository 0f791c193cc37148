"""The bucket or the database accepts connections, but never responds. Pushes continue, and health names the service."""

from contextlib import ExitStack
from urllib.parse import urlsplit

import pytest

from tests.support.cluster import postgresql
from tests.support.cluster.cluster import Cluster
from tests.support.cluster.fault_runs import PATIENT, QUICK, fault_seconds, run_fault
from tests.support.cluster.health_audit import health
from tests.support.cluster.s3_server import Gate, S3Server
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.integration, pytest.mark.alone, pytest.mark.timeout(3600), pytest.mark.release]


@pytest.fixture(scope="module")
def gated_cluster(tmp_path_factory):
    if reason := postgresql.skip_reason():
        pytest.skip(reason)
    folder = tmp_path_factory.mktemp("hanging")
    with ExitStack() as stack:
        store = S3Server(folder / "s3.log")
        store.start()
        stack.callback(store.stop)
        url = stack.enter_context(postgresql.running()).direct
        database = Gate(urlsplit(url).port)
        database.open()
        stack.callback(database.shut)
        gated_url = url.replace(f":{urlsplit(url).port}/", f":{database.port}/")
        cluster = Cluster(
            folder / "data", environment={**QUICK, **PATIENT, **store.environment(), "PHLARE_DATABASE_URL": gated_url}
        )
        cluster.start()
        stack.callback(cluster.kill_everything)
        yield cluster, {"bucket": store.gate, "database": database}


@pytest.mark.parametrize("service", ["bucket", "database"])
def test_a_hanging_service_is_named_and_rejects_no_push(gated_cluster, service):
    cluster, gates = gated_cluster
    flow = gates[service].is_flowing

    def check(_auditor):
        wait_for(lambda: service in {cause["kind"] for cause in health(cluster)["causes"]}, "health names it")

    outcome = run_fault(cluster, f"the {service} hangs", flow.clear, flow.set, fault_seconds(0, 90), 3, check)
    assert outcome.rejected == 0, outcome
