"""Samples carry the ids of the current OpenTelemetry span."""

from __future__ import annotations

import gzip
import json
import sys
from pathlib import Path

import pytest

from tests.integration.agent.receiver import ProfileReceiver
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration


def test_interleaved_tasks_and_threads_have_their_own_span_and_labels(
    receiver: ProfileReceiver, tmp_path: Path
) -> None:
    saved = tmp_path / "run.pb.gz"
    spans = json.loads(receiver.profile([sys.executable, "traced.py"], "-o", str(saved)).stdout)
    wait_for(lambda: receiver.cpu_seconds("untraced") > 0, "the last samples arrive")

    assert len(spans) == 2
    for function, ids in spans.items():
        # On a crowded core, the sampling thread reads a running thread's stack and labels at slightly different times.
        assert receiver.cpu_seconds(function, step=function, **ids) > 0.9 * receiver.cpu_seconds(function)
        assert ids["trace_id"].encode() not in gzip.decompress(saved.read_bytes())
    assert not [one for one in receiver.select("cpu", "untraced") if "trace_id" in one.labels]
