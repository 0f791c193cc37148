"""Runs the check for releases as a worker does. It runs in any checkout's shell, so it imports nothing of the tests."""

import sys
import time
from dataclasses import replace

from ingest.adapters.read_path.priority import in_background
from ingest.insights.findings.checks import RELEASES, SERVICES
from ingest.insights.findings.scope import CheckResult
from ingest.insights.findings.state import CheckKey, CheckRow, FindingsState
from ingest.insights.findings.watch import CheckRun
from ingest.jobs.checks import _sources, interval_ms
from ingest.models import VerdictRecord
from ingest.profiles.tenant import DEFAULT_TENANT


def judge_each_line(now_ms: int) -> None:
    """Read names of services from each line of the input, and print the CPU seconds that their verdicts take here."""

    def run(check, *rows) -> FindingsState:
        check_run = CheckRun(check, FindingsState.of(rows), interval_ms(), now_ms, now_ms)
        with in_background(0):
            return FindingsState.of(check_run.run(_sources(DEFAULT_TENANT), lambda: 0.0).values())

    inventories = run(SERVICES).services
    for services in map(str.split, sys.stdin):
        listed = CheckRow(CheckKey(SERVICES.name), CheckResult(state={name: inventories[name] for name in services}))
        stored, started = VerdictRecord.objects.count(), time.process_time()
        failed = run(replace(RELEASES, follows=None), listed).failed
        seconds = time.process_time() - started
        assert VerdictRecord.objects.count() == stored + len(services), failed
        print(seconds, flush=True)
