"""The SQL queries and fan-outs of a page do not depend on the number of services or routes."""

from pathlib import Path
from typing import NamedTuple

import pytest
from django.db import connection, transaction
from django.test.utils import CaptureQueriesContext

from ingest.ui.services import MAX_ROWS
from tests.support.model.deployment import INGESTERS
from tests.support.model.in_process import InProcessDeployment, in_process
from tests.support.model.workload import MINUTE_MS
from tests.support.singletons import override
from tests.support.site.call_requests import START_MS, push
from tests.support.site.fakes import FixedInbox
from tests.support.site.service_uploads import MIB, MS, SERVER, Stacks, bucket, uploads

pytestmark = [pytest.mark.django_db, pytest.mark.slow]

MINUTES = 6
CALLS: Stacks = {
    "calls": [((("route", "", 0),), (60, 6000 * MS))],
    "call_durations": [((bucket(100),), (60, 6000 * MS))],
    "sql": [((SERVER,), (120, 300 * MS))],
    "process_cpu": [((SERVER,), (300 * MS,))],
    "wall": [((SERVER,), (6000 * MS,))],
}
MEMORY: Stacks = {"memory": [((SERVER,), (10 * MIB, 10 * MIB))]}


class Reads(NamedTuple):
    sql_queries: int
    fanouts: int  #: round trips to ingesters or workers


PAGES = {
    "/overview": {},
    "/service": {"service": "shop0"},
    "/endpoint": {"service": "shop0", "route": "/0"},
}
#: Raise one only for a new figure that needs its own read.
BUDGETS = {"/overview": Reads(15, 14), "/service": Reads(10, 17), "/endpoint": Reads(7, 26)}


def reads_of_pages(folder: Path, services: int, routes: int) -> dict[str, Reads]:
    """Every service has had a deploy. The first has ``routes`` routes, and the others one."""
    with in_process(folder, START_MS + MINUTES * MINUTE_MS) as deployment, override(inbox=FixedInbox()):
        for minute in range(MINUTES):
            profiles = []
            for number in range(services):
                process = {"service_name": f"shop{number}", "version": f"1.{2 * minute // MINUTES}"}
                profiles += uploads(MEMORY, minute, {}, **process)
                for route in range(1 if number else routes):
                    profiles += uploads(CALLS, minute, {"route": f"/{route}"}, **process)
            push(deployment, profiles)
        for ingester in INGESTERS:
            deployment.flush(ingester, evict=False)
        return {path: reads_of(deployment, path) for path in PAGES}


def reads_of(deployment: InProcessDeployment, path: str) -> Reads:
    deployment.get(path, PAGES[path])  # loads the tenant's settings
    fanouts_before = deployment.network.fanouts
    with CaptureQueriesContext(connection) as queries:
        assert b'data-figure="p95"' in deployment.get(path, PAGES[path])
    return Reads(len(queries), deployment.network.fanouts - fanouts_before)


def test_the_reads_of_pages_are_within_their_budgets_and_do_not_grow_with_services_or_routes(tmp_path: Path) -> None:
    with transaction.atomic():
        few = reads_of_pages(tmp_path / "few", services=2, routes=2)
        transaction.set_rollback(True)
    many = reads_of_pages(tmp_path / "many", services=MAX_ROWS + 2, routes=20)
    assert few == many
    for path, budget in BUDGETS.items():
        assert many[path].sql_queries <= budget.sql_queries, path
        assert many[path].fanouts <= budget.fanouts, path
