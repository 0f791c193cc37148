"""The client cannot import the server, so it has copies of some of its limits and names."""

from dataclasses import fields

from ingest.operations.health_status import HealthStatus
from ingest.profiles.backlog import MAX_BACKLOG_AGE_NS
from ingest.profiles.limits import Limits
from phlareweb.agent.delivery.profiles import MAX_LABEL_SETS_PER_PROFILE
from phlareweb.agent.delivery.spool import MAX_AGE_NS
from phlareweb.host import local_servers


def test_the_server_accepts_all_that_the_spool_keeps() -> None:
    assert MAX_AGE_NS <= MAX_BACKLOG_AGE_NS


def test_the_server_accepts_the_label_sets_of_a_profile() -> None:
    assert Limits().max_label_groups_per_profile == MAX_LABEL_SETS_PER_PROFILE


def test_the_health_status_identifies_the_server() -> None:
    assert {field.name for field in fields(HealthStatus)} >= local_servers._HEALTH_FIELDS
