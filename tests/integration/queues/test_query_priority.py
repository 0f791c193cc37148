"""Background reads pause for other queries, over a real Redis."""

import time

import pytest

from ingest.adapters.read_path import priority
from ingest.adapters.read_path.priority import in_background
from ingest.adapters.read_path.redis_sources import RedisSources
from ingest.adapters.redis.keys import read_queue
from ingest.query_executor.messages import ReadOp, ReadRequest

pytestmark = pytest.mark.integration


def read(client):
    request = ReadRequest(ReadOp.LABEL_NAMES, "team", "[]", 0, 1)
    RedisSources(client).ask({"ingester-0": request}, 0.2, lambda _pending: False)


def test_background_reads_do_not_pause_each_other(client):
    with in_background(60) as reads:
        read(client)
        read(client)
    assert reads.paused_seconds == 0


def test_constant_queries_delay_background_reads_only_up_to_the_limit(client, monkeypatch):
    monkeypatch.setattr(priority, "HOLD_MS", 600_000)
    read(client)
    with in_background(0.5) as reads:
        read(client)
        read(client)
    assert reads.paused_seconds == 0.5
    assert reads.monotonic() <= time.monotonic() - 0.5
    assert client.llen(read_queue("ingester-0")) == 3, "a pause does not count against the query's timeout"
