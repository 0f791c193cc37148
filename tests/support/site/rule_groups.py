"""A rule group, and its evaluation without a worker."""

from __future__ import annotations

import time

from ingest.jobs.rules import evaluate_due
from ingest.profiles.record.acks import AckCode
from tests.support.inline_executor import InlineExecutor
from tests.support.singletons import override
from tests.support.site.ready_ring import ReadyRing
from tests.support.writing.scripted_ingesters import ScriptedIngesters, always

GROUP = """
name: always
rules:
  - alert: Three
    expr: vector(3) > 2
    labels: {service_name: "a\\"b"}
  - alert: None
    expr: vector(3) > 4
"""


def evaluate() -> None:
    """Do what a worker does at a tick."""
    ingesters = ScriptedIngesters(always(*[AckCode.STORED] * 3))
    distributor = ingesters.distributor(now_ns=time.time_ns)
    with override(ring=ReadyRing(), history=None, distributor=distributor, rule_lanes=InlineExecutor()):
        evaluate_due()
    ingesters.batcher.close()
