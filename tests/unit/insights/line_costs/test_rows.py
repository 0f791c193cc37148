"""The profiler's own time has its own row."""

import pytest

from ingest.insights.line_costs.costs import CostKind, StackCost
from ingest.insights.line_costs.rows import PROFILER
from ingest.insights.service_stats.line_table import line_rows
from ingest.profiles.stacks.call_sites import CallSite

LINE = CallSite("prices", "/app/views.py", 9)
HOOK = CallSite("on_response", "/env/site-packages/phlareweb/agent/integrations/clients.py", 40)


@pytest.mark.parametrize(("own_only", "totals"), [(True, {LINE: 25, PROFILER: 2}), (False, {LINE: 5, PROFILER: 22})])
def test_a_line_is_charged_for_what_a_hook_awaits_but_not_for_its_work(own_only, totals):
    costs = [
        StackCost(LINE, LINE, CostKind.CPU, 5),
        StackCost(LINE, HOOK, CostKind.CPU, 2),
        StackCost(LINE, HOOK, CostKind.WAIT, 20),
    ]
    assert {row.now.site: row.now.total for row in line_rows(costs, [], own_only)} == totals
