"""What idle processes must not load: each of these packages costs every process tens of megabytes."""

import os
import subprocess
import sys

import pytest

HEAVY = ("numpy", "numba", "llvmlite", "pyarrow", "boto3", "prompt_toolkit", "ingest.tasks")

SETUP = "import django; django.setup()"


def loaded_by(code: str, modules: tuple[str, ...], **variables: str) -> str:
    """Return the printed list of those ``modules`` that a new process has loaded after running ``code``."""
    report = f"; import sys; print([name for name in {modules!r} if name in sys.modules])"
    environment = {**os.environ, "DJANGO_SETTINGS_MODULE": "phlareweb.settings", **variables}
    ended = subprocess.run([sys.executable, "-c", code + report], env=environment, capture_output=True, text=True)
    assert ended.returncode == 0, ended.stderr
    return ended.stdout.strip()


@pytest.mark.parametrize(
    "code",
    [
        pytest.param("import phlareweb.settings", id="settings"),
        pytest.param(SETUP, id="Django with all applications"),
        pytest.param(
            SETUP + "; import phlareweb.celery_main, celery.apps.beat, celery.apps.worker;"
            "phlareweb.celery_main.app.loader.init_worker()",
            id="beat",
        ),
        pytest.param(SETUP + "; import phlareweb.server.management.commands.up", id="the checks of up"),
    ],
)
def test_lightweight_processes_import_no_heavy_modules(code, tmp_path):
    assert loaded_by(code, HEAVY, PHLARE_DATA_DIR=str(tmp_path), PHLARE_ROLE="beat") == "[]"


def test_the_supervisor_loads_no_framework():
    assert loaded_by("import phlareweb.server.up.supervision", (*HEAVY, "django", "structlog", "redis")) == "[]"


def test_a_command_checks_health_without_the_storage_engine_or_the_profiler(tmp_path):
    code = SETUP + "; import ingest.management.commands.ring, ingest.application.health_check"
    unneeded = ("numba", "pyarrow", "celery", "phlareweb.agent.process")
    assert loaded_by(code, unneeded, PHLARE_DATA_DIR=str(tmp_path)) == "[]"


def test_a_worker_starts_on_a_host_without_time_zones(tmp_path):
    code = SETUP + "; import phlareweb.celery_main, celery.apps.worker"
    assert loaded_by(code, ("tzdata",), PHLARE_DATA_DIR=str(tmp_path), PYTHONTZPATH="") == "['tzdata']"
