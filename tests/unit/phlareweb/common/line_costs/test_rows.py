"""The profiler and the garbage collector have their own rows."""

import pytest

from ingest.insights.service_stats.line_table import line_rows
from phlareweb.common.line_costs.costs import CostKind, StackCost
from phlareweb.common.line_costs.rows import COLLECTOR, PROFILER
from phlareweb.common.profiles.call_sites import CallSite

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


def test_the_collector_has_one_row_whichever_lines_trigger_it():
    lines = [LINE._replace(line=number) for number in (1, 2)]
    costs = [StackCost(line, leaf, CostKind.CPU, 3) for line in lines for leaf in (line, COLLECTOR)]
    assert {row.now.site: row.now.total for row in line_rows(costs, [], True)} == {
        COLLECTOR: 6,
        lines[0]: 3,
        lines[1]: 3,
    }
