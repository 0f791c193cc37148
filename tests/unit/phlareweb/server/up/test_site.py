"""The site is loaded once, and each role that is forked from there has settings, metrics and a profiler of its own."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[5]
PROGRAM = """
import gc, json, os, sys, threading
from pathlib import Path
import django.conf
import pytest
from phlareweb.server.up import site

def now():
    from django.conf import settings
    from django.db import connection
    from phlareweb.agent.process import installed_profiler
    return {
        "role": settings.ROLE, "instance": settings.INGEST.instance_id, "tasks": "CELERY_IMPORTS" in dir(settings),
        "lock_timeout": connection.settings_dict["STATEMENT_TIMEOUTS"].get("lock_timeout"),
        "profiler": bool(installed_profiler() and installed_profiler().is_running),
        "metrics": any(Path(os.environ["PROMETHEUS_MULTIPROC_DIR"]).glob(f"*_{os.getpid()}.db")),
    }

def differing(before):
    from django.conf import settings
    return sorted(name for name, value in before.items() if value != getattr(settings, name))

site.load()
read = {name: value for name, value in vars(django.conf.settings).items() if name.isupper()}  # Django caches each
print(json.dumps({**now(), "threads": len(os.listdir("/proc/self/task"))}), flush=True)
if os.fork() == 0:
    os.environ.update(PHLARE_ROLE="ingester", PHLARE_INSTANCE_ID="ingester-7")
    site.assume_role()
    read_too_early = differing(read)
    stale_config = read["INGEST"]
    del read
    gc.collect()
    holders = sys.getrefcount(stale_config) - 2  # without this variable and the argument
    print(json.dumps({**now(), "read_too_early": read_too_early, "holders_of_stale_config": holders}), flush=True)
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
        "lock_timeout": None,
    }  # fmt: skip
    assert forked == {
        "role": "ingester", "instance": "ingester-7", "tasks": True, "profiler": True, "metrics": True,
        "lock_timeout": 8,
        # A setting that depends on the role must not be added here unless `assume_role` renews whatever has read it.
        "read_too_early": ["DATABASES", "INGEST", "ROLE"], "holders_of_stale_config": 0,
    }  # fmt: skip
