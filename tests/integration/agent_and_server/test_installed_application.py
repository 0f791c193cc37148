"""An application in ``site-packages`` is the user's code, and its dependencies are not."""

from __future__ import annotations

import json
from pathlib import Path
from urllib.parse import urlencode

import pytest

from tests.integration.agent.workloads import CPU, PYTHON, below_phlare_run
from tests.support.cases import for_release
from tests.support.cluster.cluster import ROOT, Cluster
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

FILES = {
    "shop/wsgi.py": "import shop_tools\ndef prepare(): shop_tools.burn()\nprepare()\napplication = print",
    "shop_tools/__init__.py": (
        "import time\ndef burn():\n end = time.thread_time() + 0.3\n while time.thread_time() < end: sum(range(999))"
    ),
}


@pytest.mark.parametrize(
    ("command", "variables", "own"),
    [
        ("gunicorn --check-config shop.wsgi", {}, {"prepare"}),
        *for_release(
            ("gunicorn --check-config shop.wsgi", {"PHLARE_AGENT_PACKAGES": "shop_tools"}, {"burn"}),
            ("shop.wsgi", {"DJANGO_SETTINGS_MODULE": "shop.settings"}, {"prepare"}),
        ),
    ],
)
@pytest.mark.release
def test_my_code_has_the_installed_application(
    shared_cluster: Cluster, tmp_path: Path, command: str, variables: dict[str, str], own: set[str]
) -> None:
    for name, text in FILES.items():
        (path := tmp_path / "site-packages" / name).parent.mkdir(parents=True)
        path.write_text(text, "utf-8")
    profiled = below_phlare_run(shared_cluster, f"installed-{'-'.join(variables)}")

    profiled.run(PYTHON, "-m", *command.split(), PYTHONPATH=f"{tmp_path}/site-packages:{ROOT}", **variables)

    wait_for(lambda: profiled.seen() > 0, "a profile is stored")
    query = {"profile_type": CPU, "query": f'{{service_name="{profiled.service}"}}', "from": "now-30m", "code": "own"}
    graph = json.loads(shared_cluster.request("GET", f"/api/v1/flamegraph?{urlencode(query)}")[1])
    assert {"prepare", "burn"}.intersection(graph["names"]) == own
