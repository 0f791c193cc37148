"""The site is loaded once, and each role that is forked from there has settings, metrics and a profiler of its own."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[4]
PROGRAM = """
import json, os, sys, threading
from pathlib import Path
import pytest
from phlareweb.up import site

def now():
    from django.conf import settings
    from phlareweb.agent.process import installed_profiler
    return {
        "role": settings.ROLE, "instance": settings.INGEST.instance_id, "tasks": "CELERY_IMPORTS" in dir(settings),
        "profiler": bool(installed_profiler() and installed_profiler().is_running),
        "metrics": any(Path(os.environ["PROMETHEUS_MULTIPROC_DIR"]).glob(f"*_{os.getpid()}.db")),
    }

site.load()
print(json.dumps({**now(), "threads": len(os.listdir("/proc/self/task"))}), flush=True)
if os.fork() == 0:
    os.environ.update(PHLARE_ROLE="ingester", PHLARE_INSTANCE_ID="ingester-7")
    site.assume_role()
    print(json.dumps(now()), flush=True)
    os._exit(0)
sys.exit(os.waitstatus_to_exitcode(os.wait()[1]))
"""


@pytest.mark.slow
def test_forked_process_takes_its_role_from_the_environment(tmp_path):
    environment = {
        **os.environ,
        "DJANGO_SETTINGS_MODULE": "phlareweb.settings",
        "PHLARE_DATA_DIR": str(tmp_path),
        "PROMETHEUS_MULTIPROC_DIR": str(tmp_path),
        "PHLARE_AGENT_URL": "http://127.0.0.1:1",
        "PHLARE_AGENT_START": "at-once",
        "OPENBLAS_NUM_THREADS": "1",
        "JE_ARROW_MALLOC_CONF": "background_thread:false",
    }
    done = subprocess.run([sys.executable, "-c", PROGRAM], cwd=ROOT, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    loaded, forked = (json.loads(line) for line in done.stdout.splitlines() if line.startswith("{"))
    assert loaded == {
        "role": "", "instance": "", "tasks": False, "profiler": False, "metrics": False, "threads": 1,
    }  # fmt: skip
    assert forked == {
        "role": "ingester", "instance": "ingester-7", "tasks": True, "profiler": True, "metrics": True,
    }  # fmt: skip
