"""No hook changes a function, loses an exception that interrupts it, or miscounts afterwards."""

from __future__ import annotations

import sys

import pytest

from tests.support.agent.hook_contract import check_contract

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]


@pytest.mark.parametrize("recorder", ["native", "fallback"])
def test_every_hook_keeps_the_contract(recorder: str) -> None:
    attempts = check_contract(sys.executable, recorder)

    assert {"os._exit", "flask.app.Flask.wsgi_app", "jinja2.environment.Template.from_code"} <= attempts.keys()
    assert len(attempts) > 100
