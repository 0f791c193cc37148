"""A role that is started by hand gets the same libraries and allocator settings as under ``up``, and none obeys
another application's variables.
"""

import json
import os
import shutil
import subprocess
import sys
from importlib.machinery import ModuleSpec
from importlib.util import spec_from_file_location
from pathlib import Path
from typing import Any

import pytest

from phlareweb.server.host.foreign_variables import foreign_variables, is_settings_module_missing
from tests.support.cluster.cluster import ROOT, clean_environment, free_port

#: Frees a large array, which raises the default mmap threshold, and prints whether the next one is still mmapped.
PROBE = """
import ctypes, numpy, os
class Usage(ctypes.Structure):
    _fields_ = [(name, ctypes.c_int) for name in "arena ordblks smblks hblks hblkhd a b c d e".split()]
libc = ctypes.CDLL(None)
libc.mallinfo.restype = Usage
numpy.empty(24 << 20, numpy.uint8)
before = libc.mallinfo().hblks
array = numpy.empty(20 << 20, numpy.uint8)
print(libc.mallinfo().hblks - before, os.environ["OPENBLAS_NUM_THREADS"], len(os.listdir("/proc/self/task")))
"""


@pytest.mark.parametrize("module", ["phlareweb.web_main", "phlareweb.celery_main", "phlareweb.celery"])
def test_an_entry_point_prepares_its_process_in_any_folder(module: str, tmp_path: Path) -> None:
    inherited = {name: text for name, text in os.environ.items() if not name.startswith(("MALLOC_", "OPENBLAS_"))}
    environment = {**inherited, "PYTHONPATH": "", "PHLARE_DATA_DIR": str(tmp_path), "PHLARE_ROLE": "beat"}
    command = [sys.executable, "-c", f"import {module}{PROBE}"]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert done.stdout.split() == ["1", "1", "1"], done.stderr


#: The shell of a team that has its own Django project. Nothing listens on its broker's socket.
FOREIGN = {
    "BROKER_URL": "redis+socket://theirs.sock",
    "CELERY_BROKER_URL": "redis+socket://theirs.sock",
    "CELERY_LOADER": "shop.loader:Loader",
    "CELERY_RESULT_BACKEND": "django-db",
    "DJANGO_SETTINGS_MODULE": "shop.settings",
    "NUMBA_DISABLE_JIT": "1",
    "PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION": "cpp",
    "PSYCOPG_IMPL": "c",
    "REMAP_SIGTERM": "SIGQUIT",
}
RELIED_ON = {"AWS_PROFILE": "team", "PGSSLMODE": "require", "no_proxy": "*", "NUMBA_CPU_NAME": "generic"}
#: Runs an entry point as ``python -m`` does, and prints what the libraries have made of the environment.
ENTRY_PROBE = """
import contextlib, io, json, os, runpy, sys
sys.argv.pop(0)
with contextlib.suppress(SystemExit), contextlib.redirect_stdout(io.StringIO()):
    runpy.run_module(sys.argv[0], run_name="__main__")
import billiard.common, django, numba
from django.apps import apps
from django.conf import settings
from phlareweb.celery import app
if not apps.ready:
    django.setup()
print(json.dumps({
    "is_our_broker": app.conf.broker_url == settings.REDIS_URL,
    "libraries": [app.conf.result_backend, numba.config.DISABLE_JIT, billiard.common.REMAP_SIGTERM],
    "environment": dict(os.environ),
}))
"""


def run_entry_point(command: str, folder: Path) -> tuple[dict[str, Any], str]:
    """Return the output of the probe, and the log."""
    environment = {**clean_environment(), **FOREIGN, **RELIED_ON, "PHLARE_DATA_DIR": str(folder)}
    arguments = [sys.executable, "-c", ENTRY_PROBE, *command.split()]
    done = subprocess.run(arguments, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout), done.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [
        "manage version",
        "phlareweb.web_main --help",
        "phlareweb.wsgi",
        "phlareweb.celery_main worker --help",
        "celery -A phlareweb worker --help",
    ],
)
@pytest.mark.generated
def test_an_entry_point_ignores_foreign_variables_and_logs_them_once(command: str, tmp_path: Path) -> None:
    seen, log = run_entry_point(command, tmp_path)
    assert seen["is_our_broker"]
    assert seen["libraries"] == [None, 0, None]
    assert FOREIGN.items().isdisjoint(seen["environment"].items())
    assert RELIED_ON.items() <= seen["environment"].items()
    (line,) = [json.loads(line) for line in log.splitlines() if "variables_ignored" in line]
    assert line["names"].split(",") == sorted(FOREIGN)


@pytest.mark.slow
def test_a_broker_on_celerys_command_line_is_obeyed(tmp_path: Path) -> None:
    seen, _ = run_entry_point("celery -A phlareweb --broker unix://chosen.sock inspect --help", tmp_path)
    assert seen["environment"]["CELERY_BROKER_URL"] == "unix://chosen.sock"


@pytest.mark.slow
def test_a_profiled_program_keeps_its_variables(tmp_path: Path) -> None:
    program = "import json, os, phlareweb.agent; print(json.dumps(dict(os.environ)))"
    phlare = [sys.executable, "-c", "from phlareweb.entry import phlare; phlare()"]
    command = [*phlare, "run", "--output", str(tmp_path / "profile"), "--", sys.executable, "-c", program]
    environment = {**clean_environment(), **FOREIGN, "PHLARE_URL": f"http://127.0.0.1:{free_port()}"}
    done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert FOREIGN.items() <= json.loads(done.stdout).items()


@pytest.mark.parametrize(
    ("file", "source", "expected"),
    [
        ("site/settings.py", "from phlareweb.settings import *", []),
        ("site/settings/__init__.py", "from phlareweb.settings import *", []),
        ("site/settings.py", "INSTALLED_APPS = ['phlareweb.agent']", ["DJANGO_SETTINGS_MODULE"]),
        ("site/settings.py", "from phlareweb import settings", []),
        ("site/settings.py", "from .base import *", []),
        ("site/settings/__init__.py", "from ..base import *", []),
        ("site/settings.py", "from site.base import *", []),
        ("site/settings.py", "from .settings import *", ["DJANGO_SETTINGS_MODULE"]),
        ("site/settings.py", "from ...base import *", ["DJANGO_SETTINGS_MODULE"]),
        ("elsewhere.py", "from phlareweb.settings import *", ["DJANGO_SETTINGS_MODULE"]),
    ],
)
def test_a_settings_module_is_used_only_if_it_extends_ours(
    file: str, source: str, expected: list[str], tmp_path: Path
) -> None:
    (tmp_path / "site").mkdir()
    (tmp_path / "site/base.py").write_text("from phlareweb.settings import *")
    (tmp_path / file).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / file).write_text(source)
    assert foreign_variables({"DJANGO_SETTINGS_MODULE": "site.settings"}, [str(tmp_path)]) == expected


@pytest.mark.parametrize("way", ["archive", "editable", "namespace"])
def test_a_settings_module_is_found_wherever_import_finds_it(
    way: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    package = tmp_path / "source/ops"
    (package / "hosts").mkdir(parents=True)
    (package / "hosts/live.py").write_text("from phlareweb.settings import *")
    if way != "namespace":
        for folder in (package, package / "hosts"):
            (folder / "__init__.py").write_text("raise SystemExit")

    class EditableFinder:
        def find_spec(self, name: str, *_: object) -> ModuleSpec | None:
            return spec_from_file_location(name, package / "__init__.py") if name == "ops" else None

    environment = {"DJANGO_SETTINGS_MODULE": "ops.hosts.live"}
    assert is_settings_module_missing(environment, [])
    import_path = [str(package.parent)] if way == "namespace" else []
    if way == "archive":
        import_path = [shutil.make_archive(str(tmp_path / "ops"), "zip", package.parent)]
    elif way == "editable":
        monkeypatch.setattr(sys, "meta_path", [*sys.meta_path, EditableFinder()])
    assert foreign_variables(environment, import_path) == []
    assert not is_settings_module_missing(environment, import_path)
