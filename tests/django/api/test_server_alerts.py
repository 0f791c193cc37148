"""The rules in deploy/prometheus load, use existing metrics, and each have a runbook section."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from django.core.management import call_command

from ingest.alerting.rules.groups import Rule, parse_file
from ingest.application.rule_groups import groups_of
from tests.support.site.api_site import Site

ROOT = Path(__file__).resolve().parents[3]
FILE = ROOT / "deploy" / "prometheus" / "phlareweb.yaml"
RUNBOOK = ROOT / "docs" / "how-to" / "runbook.md"
#: Series of a healthy server, one sample per minute in promtool's notation.
WELL = {
    'phlare_ingester_write_stall_seconds{ingester="a"}': "0x297 6 0x100",
    'pyroscope_request_duration_seconds_count{route="(gateway)",status_code="503"}': "0+1x400",
    'phlare_ingester_ready{ingester="a"}': "1x400",
    'phlare_ingester_read_only{ingester="a"}': "0x400",
    'phlare_ingester_damaged_blocks{ingester="a"}': "0x400",
    'phlare_ingester_records_total{ingester="a",answer="stored"}': "0+60x400",
    "phlare_uploaded_blocks_total": "0x70 1x60 2x60 3x60 4x150",
    "phlare_redis_memory_share": "0.1x400",
    'phlare_disk_free_bytes{disk="a"}': "710e9x400",
    'phlare_disk_growth_bytes_per_day{disk="a"}': "100e9x400",
    'phlare_disk_free_bytes{disk="b"}': "10e9x400",
    'phlare_disk_growth_bytes_per_day{disk="b"}': "-100e9x400",
    'phlare_duty_overdue{duty="rules"}': "0x400",
    "phlare_tenant_settings_failures_total": "0x400",
    "phlare_retention_last_success_timestamp_seconds": "0+60x400",
    'phlare_hints_sent_total{ingester="a"}': "7x400",
    'phlare_bucket_reads_total{outcome="failed"}': "7x400",
    'phlare_compaction_jobs_left{state="set aside"}': "0x400",
    'phlare_pushed_profiles_total{tenant="t",outcome="stored"}': "0+60x400",
    'phlare_pushed_profiles_total{tenant="t",outcome="rejected"}': "0+1x400",
    'pyroscope_request_duration_seconds_count{route="/push",status_code="200"}': "0+60x400",
    'pyroscope_request_duration_seconds_count{route="/push",status_code="503"}': "0+1x400",
    'phlare_receiver_messages_total{receiver="webhook",outcome="failed"}': "7x400",
}
#: The series that differ during each fault.
FAULTS = {
    "PhlareNoMetrics": {'phlare_ingester_ready{ingester="a"}': "1x200 _x200"},
    "PhlareRequestsFail": {
        'pyroscope_request_duration_seconds_count{route="/push",status_code="503"}': "0+6x400",
    },
    "PhlareOverloaded": {'pyroscope_request_duration_seconds_count{route="(gateway)",status_code="503"}': "0+9x400"},
    "PhlareIngesterStalled": {'phlare_ingester_write_stall_seconds{ingester="a"}': "0+60x400"},
    "PhlareIngesterReadOnly": {'phlare_ingester_read_only{ingester="a"}': "1x400"},
    "PhlareRedisFillsUp": {"phlare_redis_memory_share": "0.6x400"},
    "PhlareDatabaseAway": {"phlare_tenant_settings_failures_total": "0+6x400"},
    "PhlareDiskFillsUp": {'phlare_disk_free_bytes{disk="a"}': "690e9x400"},
    "PhlareIngesterAway": {'phlare_hints_sent_total{ingester="a"}': "0+60x400"},
    "PhlareIngesterNotReady": {'phlare_ingester_ready{ingester="a"}': "0x400"},
    "PhlareUploadsStopped": {"phlare_uploaded_blocks_total": "4x400"},
    "PhlareBucketReadsFail": {'phlare_bucket_reads_total{outcome="failed"}': "0+1x400"},
    "PhlareMergesFail": {'phlare_compaction_jobs_left{state="set aside"}': "1x400"},
    "PhlareDutyOverdue": {'phlare_duty_overdue{duty="rules"}': "1x400"},
    "PhlareRetentionStopped": {"phlare_retention_last_success_timestamp_seconds": "60x400"},
    "PhlareBlocksDamaged": {'phlare_ingester_damaged_blocks{ingester="a"}': "1x400"},
    "PhlareProfilesRejected": {'phlare_pushed_profiles_total{tenant="t",outcome="rejected"}': "0+10x400"},
    "PhlareMessagesFail": {'phlare_receiver_messages_total{receiver="webhook",outcome="failed"}': "0+1x400"},
}
_OWN = re.compile(r"\b(?:phlare|pyroscope)_\w+")
#: A disk that has been full for a day, and therefore no longer grows.
FULL_DISK = {'phlare_disk_free_bytes{disk="b"}': "0x400"}


def rules() -> list[Rule]:
    return [rule for group in parse_file(FILE.read_text("utf-8")) for rule in group.rules]


def metrics(site: Site) -> dict[str, str]:
    """Return the server's own metrics on /metrics, with their types."""
    page = site.client.get("/metrics").content.decode()
    found = re.findall(r"^# TYPE (\S+) (\S+)$", page, re.MULTILINE)
    return {name: kind for name, kind in found if _OWN.match(name) and not name.endswith("_created")}


@pytest.mark.skipif(shutil.which("promtool") is None, reason="needs promtool")
def test_prometheus_accepts_the_rules() -> None:
    done = subprocess.run(["promtool", "check", "rules", FILE], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.skipif(shutil.which("promtool") is None, reason="needs promtool")
def test_each_alert_fires_only_on_its_fault_and_none_on_a_healthy_server(tmp_path: Path) -> None:
    assert FAULTS.keys() == {rule.name for rule in rules() if rule.is_alert}
    queried = 'count by (alertname) (ALERTS{alertstate="firing"})'
    tests = [
        {
            "name": name or "all is well",
            "interval": "1m",
            "input_series": [{"series": one, "values": values} for one, values in {**WELL, **fault}.items()],
            "promql_expr_test": [
                {
                    "expr": queried,
                    "eval_time": "5h",
                    "exp_samples": [{"labels": f'{{alertname="{name}"}}', "value": 1}] if name else [],
                }
            ],
        }
        for name, fault in [("", {}), *FAULTS.items(), ("PhlareDiskFillsUp", FULL_DISK)]
    ]
    file = tmp_path / "tests.json"  # JSON is YAML
    file.write_text(json.dumps({"rule_files": [str(FILE)], "evaluation_interval": "5m", "tests": tests}))
    done = subprocess.run(["promtool", "test", "rules", file], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.django_db
def test_the_server_accepts_the_rules() -> None:
    call_command("rules", "load", str(FILE))
    loaded = [rule for group in groups_of(("anonymous",)) for rule in group.group.rules]

    assert {group.namespace for group in groups_of(("anonymous",))} == {"phlareweb"}
    assert sorted(rule.name for rule in loaded) == sorted(rule.name for rule in rules())


def test_the_rules_use_existing_metrics(site: Site) -> None:
    kinds = metrics(site)
    series = {
        name + end for name, kind in kinds.items() for end in (("_count", "_bucket") if kind == "histogram" else ("",))
    }
    queried = {name for rule in rules() for name in _OWN.findall(rule.expr)}
    recorded = {name for rule in rules() for name in re.findall(r"phlare:[\w:]+", rule.expr)}

    assert queried <= series
    assert recorded <= {rule.name for rule in rules() if not rule.is_alert}


def test_each_alert_has_its_section_in_the_runbook_and_each_section_its_alert() -> None:
    alerts = {rule.name: dict(rule.annotations)["runbook"] for rule in rules() if rule.is_alert}
    sections = dict(re.findall(r"^### (\w+)\n(.+?)(?=^##)", RUNBOOK.read_text("utf-8"), re.MULTILINE | re.DOTALL))

    assert alerts == {name: f"docs/how-to/runbook.md#{name.lower()}" for name in sections}
    for name, text in sections.items():
        assert re.search(r"\*\*Seen:\*\* .+\*\*Means:\*\* .+```sh\n.+```", text, re.DOTALL), name


def test_every_metric_is_on_a_page_of_the_documentation(site: Site) -> None:
    pages = " ".join(page.read_text("utf-8") for page in (ROOT / "docs").rglob("*.md"))
    named = set(_OWN.findall(pages))

    assert set(metrics(site)) - named == set()
