"""The stacks of a release that became slower."""

from __future__ import annotations

from dataclasses import replace

from ingest.insights.releases.analysis.comparison import ChangeKind, Comparison, ComparisonVerdict, FunctionChange
from ingest.profiles.comparison_side import SideSize
from phlareweb.common.profiles.profile_type import ProfileType

CPU = ProfileType("process_cpu", "cpu", "nanoseconds", "cpu", "nanoseconds")
TAX = FunctionChange("tax", ChangeKind.NEW, 0.0, 0.44, ("price",), True, True)
SLOWER = Comparison(
    SideSize(9, 90), SideSize(9, 99), ComparisonVerdict.SLOWER, (replace(TAX, function="old", right_share=-0.5), TAX)
)
