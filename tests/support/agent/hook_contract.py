"""Checks that the profiler's hooks do not change what a program does."""

from __future__ import annotations

import json
from pathlib import Path

from tests.integration.agent.receiver import receiving, run
from tests.integration.hooks.programs.scenarios import SCENARIOS
from tests.support.waiting import wait_for

PROGRAM = Path(__file__).resolve().parents[2] / "integration" / "hooks" / "programs" / "contract.py"


def check_contract(python: str, recorder: str, *packages: str, **variables: str) -> dict[str, int]:
    """Run the program and check its uploads. Return the number of attempts by hook and scenario."""
    with receiving() as receiver:
        done = run([python, str(PROGRAM), receiver.url, recorder, *packages], PHLARE_AGENT_SQL="1", **variables)
        assert done.returncode == 0, done.stderr
        report = json.loads(done.stdout)
        assert not report["faults"], "\n".join(report["faults"])
        assert {"wsgiref.handlers.BaseHandler.run", "flask.app.Flask.wsgi_app"} <= {*report["replacing"]}

        def counted(name: str, sample_type: str) -> int:
            if sample_type == "calls":
                return receiver.total("calls", f"/{name}/next")
            return receiver.total(sample_type, after=name)

        for scenario, sample_type in SCENARIOS.items():
            name = scenario.__name__
            expected = 0 if (name, recorder) == ("sqlite3", "fallback") else report["attempts"][name]
            wait_for(lambda: counted(name, sample_type) >= expected, f"{expected} of {name} arrive")  # noqa: B023
            assert counted(name, sample_type) == expected, name
        assert not [sample for sample in receiver.select("failures") if "/next" in str(sample.labels)]
    assert "Exception ignored" not in done.stderr
    print(f"{len(report['attempts']) - len(SCENARIOS)} hooks, {sum(report['attempts'].values())} attempts")
    print(f"{len(report['replacing'])} hooks pass stand-ins")
    return report["attempts"]
