"""The metrics of queries have a bounded number of series, whichever tenants the clients name."""

import pytest
from prometheus_client import REGISTRY

from ingest.adapters.read_path import query_metrics
from ingest.profiles.reasons import Rejection
from ingest.profiles.tenant import validate_tenant


def test_surplus_tenants_share_a_label_that_no_tenant_can_have(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(query_metrics, "MAX_TENANTS", 2)
    monkeypatch.setattr(query_metrics, "_labelled_tenants", set())
    tenants = ("first", "second", "third", "fourth", "first")
    for tenant in tenants:
        query_metrics.count_request(tenant, "tested", 0.0)

    counts = {
        label: REGISTRY.get_sample_value("phlare_queries_total", {"tenant": label, "outcome": "tested"})
        for label in (*tenants, query_metrics.OTHER_TENANTS)
    }
    assert counts == {"first": 2, "second": 1, "third": None, "fourth": None, query_metrics.OTHER_TENANTS: 2}
    assert isinstance(validate_tenant(query_metrics.OTHER_TENANTS), Rejection)
