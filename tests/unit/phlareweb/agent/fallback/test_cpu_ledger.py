"""Which stacks get a thread's measured CPU time."""

from __future__ import annotations

import pytest

from phlareweb.agent.fallback.calls import WorkLabels
from phlareweb.agent.fallback.cpu_ledger import CpuLedger, Evidence

LABELS = WorkLabels((("thread", "worker"),))


@pytest.mark.parametrize(
    ("blocking", "working_samples", "expected"),
    [
        ("query", 0, {"[not sampled]": 101}),
        ("query", 3, {"render": 30, "[not sampled]": 71}),
        ("query", 11, {"render": 101}),
        ("render", 1, {"render": 10, "[not sampled]": 91}),
        ("render", 3, {"render": 30, "[not sampled]": 71}),
    ],
)
def test_time_goes_only_as_far_as_samples_support_it(blocking: str, working_samples: int, expected: dict) -> None:
    ledger = CpuLedger()
    ledger.add_time((1, LABELS), 101)
    visits = [((blocking, "app.py", 1), Evidence.BLOCKED)] * 9
    for line, evidence in visits + [(("render", "app.py", 2), Evidence.WORKING)] * working_samples:
        ledger.add_sample((1, LABELS), LABELS, (line,), 10, is_sure=False)
        ledger.add_visit(line, evidence)

    assert {stack[0][0]: values[0] for (stack, _), values in ledger.drain().items()} == expected
