"""Django's Tasks are calls, and an asynchronous view has its own waits and queries under WSGI too."""

from __future__ import annotations

import sys
import time
from collections import Counter
from pathlib import Path

import pytest

from tests.integration.agent.receiver import ProfileReceiver, run
from tests.support.clients.toolchains import python_with
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

#: As in ``programs/django_features.py``, which cannot be imported beside the tests' own settings.
SECONDS, REQUESTS = 0.3, 6
#: Django 6 has Tasks, and needs Python 3.12.
BACKPORT = ("Django==5.2.19", "django-tasks==0.12.0")


def totals_by_task(receiver: ProfileReceiver, sample_type: str, **labels: str) -> Counter[str]:
    totals: Counter[str] = Counter()
    for sample in receiver.select(sample_type, queue="default", **labels):
        totals[sample.labels["task"].removeprefix("__main__.")] += sample.value
    return +totals


@pytest.mark.parametrize("package", ["django_tasks", *(["django.tasks"] if sys.version_info >= (3, 12) else [])])
def test_each_task_is_a_call(receiver: ProfileReceiver, package: str) -> None:
    python = python_with(*BACKPORT) if package == "django_tasks" else sys.executable
    began = time.monotonic()
    done = receiver.profile([str(python), "django_features.py", "run_tasks", package])
    elapsed_seconds = time.monotonic() - began
    wait_for(lambda: receiver.total("calls") >= 15, "the calls arrive")

    assert totals_by_task(receiver, "calls") == {"charge": 3, "send_receipt": 6, "checkout": 3, "notify": 3}
    assert totals_by_task(receiver, "failures") == {"charge": 3}
    assert {sample.functions[0] for sample in receiver.select("failures")} == {"LookupError"}
    seconds = totals_by_task(receiver, "duration", __name__="calls")["send_receipt"] / 1e9
    assert 6 * SECONDS < seconds < elapsed_seconds
    assert "a hook has raised" not in done.stderr


@pytest.mark.parametrize(("ending", "runs", "deaths"), [("pass", 1, 0), ("raise LookupError", 0, 1)])
def test_a_worker_whose_tasks_are_unknown_is_a_run(
    receiver: ProfileReceiver, tmp_path: Path, ending: str, runs: int, deaths: int
) -> None:
    (script := tmp_path / "manage.py").write_text(f"import time\ndef work(): time.sleep(1)\nwork()\n{ending}")

    run([*receiver.phlare_run(), sys.executable, str(script), "qcluster"])
    wait_for(lambda: receiver.total("runs") + receiver.total("deaths") > 0, "the end arrives")

    assert (receiver.total("runs"), receiver.total("deaths")) == (runs, deaths)
    assert 0.6e9 * runs <= receiver.total("backlog_wall", "work") <= receiver.total("duration", __name__="runs")


def test_what_an_async_view_runs_on_the_request_thread_is_below_the_view(receiver: ProfileReceiver) -> None:
    receiver.profile([sys.executable, "django_features.py", "async_view_under_wsgi"])
    wait_for(lambda: receiver.total("calls") == REQUESTS, "the calls arrive")

    def is_in_view(functions: tuple[str, ...]) -> bool:
        """Return whether the view is inside the middleware, if the stack has that."""
        names = [name for name in functions if name in ("view", "pass_on.<locals>.<lambda>")]
        return names[:1] == ["view"]

    assert sum(sample.value for sample in receiver.select("queries") if is_in_view(sample.functions)) == REQUESTS
    wall_ns = sum(sample.value for sample in receiver.select("wall", method="GET") if is_in_view(sample.functions))
    assert 0.7e9 * 2 * SECONDS * REQUESTS < wall_ns < 1.3 * receiver.total("duration", __name__="calls")
