"""One evaluation of rules over 10 000 series in three ingesters: ``make bench ARGS="rules --rules 250 2000"``.

The mix of rules resembles the Kubernetes mixins: a third are recording rules, some rules read the recorded series, and
a few alerts fire. Evaluations run in a separate process, as they do in a worker, while the cluster's worker is halted.
"""

from __future__ import annotations

import argparse
import json
import statistics
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import yaml

from tests.bench.bench_end_to_end import running, show
from tests.bench.size import sized
from tests.support.cluster.cluster import Cluster
from tests.support.writing.remote_write import series, snappy

METRICS, JOBS, PODS = sized(100, 10), 10, 10
GROUP_RULES = 8
#: A tenth of the groups' one-minute interval.
GOAL = "<= 6"
MISSED_MINUTES = 20
_IN_WORKER = """
import dataclasses, json, time
from msgspec import msgpack, structs
from ingest.adapters.alerting import rule_records
from ingest.models import RuleGroup
from ingest.alerting.rules.evaluation import last_evaluation_ms
from ingest.alerting.rules import worker
from ingest.jobs import rules

claim = rule_records.claim_due_group
rules._get_rules_started_seconds.instance = 0.0  # as a worker that has run for long
worker._CYCLE_SECONDS = 3600  # one cycle evaluates all groups

def timed(minutes):
    # The last minutes are due again. The clock stands still, so that a slow round has no more work than a quick one.
    groups, now_ms = rule_records.groups_of(["anonymous"]), time.time_ns() // 10**6
    for kept in groups:
        assert not [one.error for one in kept.states().values() if one.error], kept.states()
        until_ms = last_evaluation_ms(kept.group, now_ms) - minutes * 60_000
        earlier = {{key: structs.replace(one, until_ms=until_ms) for key, one in kept.states().items()}}
        RuleGroup.objects.filter(id=kept.id).update(state=msgpack.encode(earlier), due_ms=0)
    unclaimed = list(groups)

    def claim_once(busy, is_reserved_lane):
        claimed = claim(busy, is_reserved_lane) if unclaimed else None
        return claimed and unclaimed.pop() and dataclasses.replace(claimed, now_ms=now_ms)

    rule_records.claim_due_group = claim_once
    began, cpu = time.perf_counter(), time.process_time()
    rules.evaluate_due()
    return time.perf_counter() - began, time.process_time() - cpu

print(json.dumps([[timed(1) for _ in range(1 + {rounds})][1:], timed(1 + {missed})]))
"""


def rule(number: int) -> dict[str, Any]:
    """Return the rule with this number. With enough rules, each metric has some rules for each job."""
    metric, job = f"m{number % METRICS}_total", f'job="service-{number // METRICS % JOBS}"'
    rate = f"rate({metric}{{{job}}}[5m])"
    errors = f'rate({metric}{{{job},status=~"5.."}}[5m])'
    if number % 3 == 0:
        return {"record": f"pod:r{number}:rate5m", "expr": f"sum by (job, pod) ({rate})"}
    if number % 12 == 1:
        expr = f"pod:r{number - 1}:rate5m > {9.5 if number % 60 == 1 else 1e6}"
    elif number % 3 == 1:
        expr = f"sum by (job) ({errors}) / sum by (job) ({rate}) > 0.9"
    else:
        expr = f"absent({metric}{{{job}}}) or {metric}{{{job}}} < 0"
    summary = "{{ $labels.pod }} of {{ $labels.job }} has {{ $value | humanize }}"
    return {"alert": f"A{number}", "expr": expr, "annotations": {"summary": summary}}


def stock(cluster: Cluster, seconds_ahead: int) -> None:
    """Send counters with one sample every 30 seconds, from before the missed minutes until the benchmark ends."""
    now = int(time.time())
    times = range(now - 60 * (MISSED_MINUTES + 8), now + seconds_ahead, 30)
    for metric in range(METRICS):
        body = b"".join(
            series(
                {
                    "__name__": f"m{metric}_total",
                    "job": f"service-{job}",
                    "pod": f"p{pod}",
                    "status": f"{2 + pod % 4}00",
                },
                [(1000 * at, (1 + pod) * (at - times[0])) for at in times],
            )
            for job in range(JOBS)
            for pod in range(PODS)
        )
        status, content, _ = cluster.request("POST", "/api/v1/push", snappy(body))
        assert status == 200, content


def load_rules(cluster: Cluster, count: int, *more: dict[str, Any]) -> None:
    """Load the given number of rules, followed by further groups."""
    rules = [rule(number) for number in range(count)]
    groups = [{"name": f"g{at}", "rules": rules[at : at + GROUP_RULES]} for at in range(0, count, GROUP_RULES)]
    file = cluster.data_dir / "bench.yaml"
    file.write_text(yaml.safe_dump({"groups": [*groups, *more]}))
    cluster.manage("rules", "load", str(file))


def bench(cluster: Cluster, count: int, rounds: int) -> None:
    """Measure evaluation runs with the given number of rules."""
    load_rules(cluster, count)
    code = _IN_WORKER.format(rounds=rounds, missed=MISSED_MINUTES)
    found, (late_seconds, late_cpu) = json.loads(cluster.manage("shell", "-v0", "-c", code).splitlines()[-1])
    show(f"{count} rules: a round", statistics.median(seconds for seconds, _ in found), "s", GOAL)
    show(f"{count} rules: CPU of the worker", statistics.median(cpu for _, cpu in found), "s")
    show(f"{count} rules: a round with {MISSED_MINUTES} missed ones", late_seconds, "s", note=f"CPU {late_cpu:.2f} s")


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(prog="bench rules", description=__doc__)
    parser.add_argument("--rules", type=int, nargs="+", default=sized([250, 2000], [16]))
    parser.add_argument("--rounds", type=int, default=sized(3, 1))
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="phlareweb-bench-") as name, running(3, Path(name), 1) as cluster:
        cluster.wait_until_whole(3)
        stock(cluster, seconds_ahead=540)
        with cluster.halted("worker"):
            for count in arguments.rules:
                bench(cluster, count, arguments.rounds)


if __name__ == "__main__":
    sys.exit(main())
