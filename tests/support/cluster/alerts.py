"""Checks whether a shipped alert would fire if a cluster stayed in its current state, and runs runbook commands.

Alerts are pending for minutes or hours. Two scrapes of ``/metrics`` are therefore extrapolated linearly, and
``promtool`` evaluates the unchanged rules on the result.
"""

from __future__ import annotations

import http.client
import json
import math
import re
import shlex
import subprocess
import tempfile
from collections.abc import Mapping

from prometheus_client.parser import text_string_to_metric_families
from prometheus_client.samples import Sample

from tests.support.cluster import launcher
from tests.support.cluster.cluster import ROOT, Cluster

RULES = ROOT / "deploy" / "prometheus" / "phlareweb.yaml"
_QUERIED = frozenset(re.findall(r"\b(?:phlare|pyroscope)_\w+", RULES.read_text("utf-8")))
_MINUTES = 330
_PROGRAMS = {("phlareweb",): ["manage.py"], ("phlare",): ["-m", "phlareweb.cli"]}


def reading(cluster: Cluster) -> dict[str, float]:
    """Scrape the series that the rules use. The result is empty while the server is down."""
    try:
        page = cluster.request("GET", "/metrics")[1].decode()
    except (OSError, http.client.HTTPException):
        return {}
    return {
        _series_name(sample): sample.value
        for family in text_string_to_metric_families(page)
        for sample in family.samples
        if sample.name in _QUERIED and not sample.name.endswith("_bucket") and not math.isnan(sample.value)
    }


def _series_name(sample: Sample) -> str:
    return sample.name + "{" + ",".join(f"{name}={json.dumps(text)}" for name, text in sample.labels.items()) + "}"


def would_fire(alert: str, first: Mapping[str, float], second: Mapping[str, float]) -> bool:
    """Return whether an alert fires if the change between two scrapes repeats every minute for hours."""
    series = [{"series": name, "values": _continued(name, first.get(name, 0.0), now)} for name, now in second.items()]
    parameters = {"expr": f'ALERTS{{alertname="{alert}",alertstate="firing"}}', "eval_time": f"{_MINUTES}m"}
    test = {"interval": "1m", "input_series": series, "promql_expr_test": [{**parameters, "exp_samples": []}]}
    with tempfile.NamedTemporaryFile("w", suffix=".json") as file:  # JSON is YAML
        json.dump({"rule_files": [str(RULES)], "evaluation_interval": "30m", "tests": [test]}, file)
        file.flush()
        done = subprocess.run(["promtool", "test", "rules", file.name], capture_output=True, text=True, check=False)
    output = done.stdout + done.stderr
    assert done.returncode == 0 or "got: {" in output, output
    return done.returncode != 0


def _continued(name: str, before: float, now: float) -> str:
    metric = name.partition("{")[0]
    if metric.endswith(("_total", "_count")):
        return f"0+{max(0.0, now - before):f}x{_MINUTES}"
    if metric.endswith("_timestamp_seconds"):  # the clock of promtool begins at 0
        return f"0+{60 if now > before else 0}x{_MINUTES}"
    return f"{now:f}x{_MINUTES}"


def commands_of(alert: str) -> list[str]:
    """Return the command lines, with their comments, from an alert's runbook section."""
    section = (ROOT / "docs" / "how-to" / "runbook.md").read_text("utf-8").partition(f"### {alert}\n")[2]
    return re.findall(r"```sh\n(.*?)```", section, re.DOTALL)[0].splitlines()


def run_shell_line(cluster: Cluster, line: str) -> str:
    """Run a shell line in the parent of the data directory. Returns its output, also if it failed."""
    words = shlex.split(line, comments=True)
    own = {"PHLARE_DATA_DIR": str(cluster.data_dir), "PHLARE_URL": f"http://127.0.0.1:{cluster.port}"}
    for typed, meant in _PROGRAMS.items():
        if tuple(words[: len(typed)]) == typed:
            done = launcher.run(
                [*meant, *words[len(typed) :]], {**launcher.clean_environment(), **cluster.environment, **own}
            )
            break
    else:
        done = subprocess.run(
            ["sh", "-c", line], cwd=cluster.data_dir.parent, capture_output=True, text=True, check=True
        )
    output = done.stdout + done.stderr
    assert "Traceback" not in output, f"{line}\n{output}"
    assert "usage:" not in output, f"{line}\n{output}"
    return output
