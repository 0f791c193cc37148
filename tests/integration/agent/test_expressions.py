"""``phlare show`` splits lines as the program itself has timed them."""

from __future__ import annotations

import json
import os
import re
import sys

import pytest

from tests.integration.agent.receiver import PHLARE, run
from tests.integration.agent.workloads import MANY_SAMPLES

pytestmark = [pytest.mark.integration, pytest.mark.release]


def test_the_shares_of_two_expressions_in_a_line_are_right(receiver, tmp_path):
    """The default is short, and allows for its sampling error. With PHLARE_TEST_SECONDS=5, the limit is ten points."""
    seconds, saved = float(os.environ.get("PHLARE_TEST_SECONDS", "0.8")), str(tmp_path / "job.run")
    command = [*receiver.phlare_run("--save", saved), sys.executable, "expressions.py", str(seconds)]
    measured = json.loads(run(command, XDG_CACHE_HOME=str(tmp_path), **MANY_SAMPLES).stdout)

    errors = {}
    for function, share in measured.items():
        line, *_ = json.loads(run([*PHLARE, "show", saved, function, "--json"]).stdout)["lines"]
        shares = {part["text"]: part["share"] for part in line["expressions"]}
        errors[function] = round(shares[re.search("# split: (.*)", line["text"])[1]] - share, 3)

    print(errors)
    assert len(errors) == 5
    assert max(map(abs, errors.values())) <= (0.1 if seconds >= 5 else 0.2), errors
    assert receiver.select("time") == [], "expressions are not uploaded"
