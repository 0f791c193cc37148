"""Valid and invalid requests generated from the OpenAPI document cause no server error on a real cluster.

Schemathesis reads ``/api/v1/openapi.json`` and sends requests for each operation. Most are deliberately invalid.
"""

import os
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.profiles.pprof import pprof
from tests.support.waiting import HANG_SECONDS

pytestmark = [pytest.mark.integration, pytest.mark.slow]
#: Generated requests per operation.
EXAMPLES = 3
ADMINISTRATION = r"^/api/v1/(ring|audit|tokens|whoami|status)"
PASSWORD = "for tests"


def request_everything(cluster: Cluster, folder: Path, *more: str) -> None:
    """Run Schemathesis. Fails on a server error, or if the cluster is not ready afterwards."""
    ended = subprocess.run(
        [
            str(Path(sys.executable).with_name("schemathesis")),
            "run",
            f"http://127.0.0.1:{cluster.port}/api/v1/openapi.json",
            "--checks=not_a_server_error,response_schema_conformance,content_type_conformance",
            "--phases=examples,fuzzing",
            f"--max-examples={EXAMPLES}",
            "--seed=1",
            "--no-shrink",
            "--continue-on-failure",
            "--workers=1",  # concurrent parsing in threads occasionally crashes CPython 3.11
            f"--request-timeout={HANG_SECONDS}",
            "--suppress-health-check=all",
            "--warnings=off",
            "--no-color",
            *more,
        ],
        cwd=folder,
        env={**os.environ, "PYTHONWARNINGS": "ignore"},
        capture_output=True,
        text=True,
        check=False,
    )
    print(ended.stdout)
    assert ended.returncode == 0, ended.stdout[-8000:] + ended.stderr[-2000:]
    assert cluster.request("GET", "/ready")[0] == 200


def test_no_generated_request_causes_a_server_error(cluster: Cluster, tmp_path: Path) -> None:
    body = pprof({("main", "a"): 3, ("main", "b"): 4}, time_ns=time.time_ns())
    status, content, _ = cluster.request("POST", "/api/v1/profiles?service_name=described", body)
    assert status == 200, content
    request_everything(cluster, tmp_path)


@pytest.mark.release
def test_no_generated_admin_request_causes_a_server_error(cluster: Cluster, tmp_path: Path) -> None:
    make = f"from django.contrib.auth.models import User; User.objects.create_superuser('root', '', {PASSWORD!r})"
    cluster.manage("shell", "--no-imports", "-c", make)
    request_everything(cluster, tmp_path, f"--auth=root:{PASSWORD}", f"--include-path-regex={ADMINISTRATION}")
