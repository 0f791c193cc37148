"""How the line table names the parts of a call's time."""

from ingest.ui.figures import shown_duration
from ingest.ui.line_table import LineTable
from phlareweb.common.line_costs.costs import CostKind, StackCost
from phlareweb.common.profiles.call_sites import NO_SITE


def test_a_remainder_of_nanoseconds_is_not_named_as_waiting() -> None:
    table = LineTable(None, None, None, shown_duration, ("", ""), is_per_call=True)
    values = {CostKind.CPU: 9e6, CostKind.SQL: 5e4, CostKind.WAIT: 32}
    parts = table._parts([StackCost(NO_SITE, NO_SITE, kind, value) for kind, value in values.items()])
    assert [f"{name} {value}" for _, name, value in parts] == ["CPU 9 ms", "SQL 50 µs"]
