"""No hook changes a function, loses an exception that interrupts it, or miscounts afterwards."""

from __future__ import annotations

import json
import sys

import pytest

from tests.integration.agent.receiver import receiving, run
from tests.support.agent.hook_contract import PROGRAM, check_contract
from tests.support.cases import for_release

pytestmark = pytest.mark.integration


@pytest.mark.parametrize("recorder", ["native", *for_release("fallback")])
@pytest.mark.oldest
def test_every_hook_keeps_the_contract(recorder: str) -> None:
    attempts = check_contract(sys.executable, recorder)

    assert {"os._exit", "flask.app.Flask.wsgi_app", "jinja2.environment.Template.from_code"} <= attempts.keys()
    assert len(attempts) > 100


@pytest.mark.parametrize("function", ["kill", "killpg"])
def test_a_timeout_inside_the_hook_on_kills_reaches_the_program(function: str) -> None:
    with receiving() as receiver:
        done = run([sys.executable, str(PROGRAM.with_name("interrupted_kills.py")), receiver.url, function])

    assert done.returncode == 0, done.stderr
    faults = json.loads(done.stdout)
    assert not any(faults), faults
    assert len(faults) > 50, "the hook has not run"
