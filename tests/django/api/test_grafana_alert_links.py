"""The calls of Grafana's Prometheus data source for a function's share of CPU time, and for the alert on it.

``tests/golden/prometheus`` has the calls in order, each with its response. The rule was defined in the admin, and a
worker has evaluated it; the profiles are real heads read by the real querier.
"""

import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from django.conf import settings
from django.contrib.auth.models import User
from django.test import Client, override_settings

from ingest.adapters.alerting import rule_records
from ingest.jobs.rules import evaluate_due
from ingest.profiles.record.acks import AckCode
from tests.support.inline_executor import InlineExecutor
from tests.support.querying.memory_sources import NOW_MS, TENANT, MemorySources
from tests.support.singletons import override
from tests.support.site.fakes import MemoryQuerier, default_settings
from tests.support.site.ready_ring import ReadyRing
from tests.support.storage.pushes import Group, samples
from tests.support.writing.scripted_ingesters import ScriptedIngesters, always

FILES = sorted((Path(__file__).parents[2] / "golden" / "prometheus").glob("*.json"))
RULES = """
name: checkout
rules:
  - alert: SlowTaxes
    expr: profile_function_share{function="load_tax_rate",
      profile_type="process_cpu:cpu:nanoseconds:cpu:nanoseconds"} > 0.2
    annotations:
      summary: "{{ $labels.function }} takes {{ $value | humanizePercentage }} of {{ $labels.version }}"
"""


def _profile(number: int, seconds_ago: int, version: str, share: int) -> Group:
    """Return a profile in which a function takes the given percentage."""
    labels = (("__name__", "process_cpu"), ("service_name", "checkout"), ("version", version))
    stacks = samples(main__load_tax_rate__read=share, main=100 - share)
    return Group(stacks, number=number, time_ns=(NOW_MS - 1000 * seconds_ago) * 1_000_000, labels=labels)


@pytest.fixture
def grafana(db: None, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    """The site, some minutes after profiles of two releases came."""
    sources = MemorySources()
    sources.add("a", _profile(1, 400, "1.4.0", 10), _profile(2, 400, "1.5.0", 30), _profile(3, 100, "1.5.0", 50))
    ingesters = ScriptedIngesters(always(*[AckCode.STORED] * 3))
    monkeypatch.setattr(rule_records, "database_now_ns", lambda: NOW_MS * 1_000_000)
    parts = {
        "ring": ReadyRing(),
        "querier": sources.querier(),
        "metrics_querier": MemoryQuerier([], NOW_MS),
        "distributor": ingesters.distributor(now_ns=lambda: NOW_MS * 1_000_000),
        "tenant_settings": default_settings(),
    }
    several = override_settings(INGEST=replace(settings.INGEST, multitenancy_enabled=True))
    with several, override(**parts):
        admin = Client()
        admin.force_login(User.objects.create_superuser("root", password="right"))
        form = {"tenant": TENANT, "namespace": "taxes", "text": RULES, "confirmed": "yes"}
        assert admin.post("/admin/ingest/rulegroup/add/", form).status_code == 302
        with override(rule_lanes=InlineExecutor()):
            evaluate_due()
        yield Client(headers={"X-Scope-OrgID": TENANT})
    ingesters.batcher.close()


def test_every_call_gets_its_golden_response(grafana: Client) -> None:
    cases = {file.stem: json.loads(file.read_bytes()) for file in FILES}
    responses = {}
    for name, case in cases.items():
        call = grafana.post if case["method"] == "POST" else grafana.get
        responses[name] = call(f"/prometheus/api/v1/{case['path']}", case["form"]).json(object_hook=_without_durations)
    assert len(responses) == 12
    assert responses == {name: case["answer"] for name, case in cases.items()}


def _without_durations(found: dict[str, Any]) -> dict[str, Any]:
    """Remove the evaluation durations."""
    return {**found, "evaluationTime": 0} if "evaluationTime" in found else found
