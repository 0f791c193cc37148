"""Stores the server's own metrics in a tenant, so that their history is available without Prometheus."""

import socket

import numpy as np
import structlog
from django.conf import settings

from ingest.application.own_metrics import collect_metrics
from ingest.clock import unix_ms
from ingest.profiles.labels.selector import METRIC_NAME_LABEL
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.promql.series import Series
from ingest.wiring.metrics import store_samples

log = structlog.get_logger(__name__)


def store_own_metrics() -> None:
    """Push the metrics of this host's processes to the configured tenant, if any. Errors are logged."""
    config = settings.INGEST
    if not config.own_metrics_tenant:
        return
    # Without multi-tenancy, only the default tenant can be queried.
    tenant = config.own_metrics_tenant if config.multitenancy_enabled else DEFAULT_TENANT
    host = socket.gethostname()
    found = [
        (sample.value, {**sample.labels, METRIC_NAME_LABEL: sample.name, "instance": host})
        for family in collect_metrics()
        for sample in family.samples
    ]
    labels = [tuple(sorted((name, text) for name, text in label_set.items() if text)) for _, label_set in found]
    times_ms = np.full(len(found), unix_ms(), np.int64)
    values = np.array([value for value, _ in found], np.float64)
    result = store_samples(tenant, Series(labels, np.arange(len(found) + 1), times_ms, values))
    problems = [result.request_rejection.message] if result.request_rejection else []
    problems += [item.message for item in result.items if item.reason is not None]
    if problems:
        log.warning("own_metrics_not_stored", tenant=tenant, problem=problems[0])
