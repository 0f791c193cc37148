"""The report of one ``%%phlare`` cell."""

from __future__ import annotations

import time

from phlareweb.agent.schemas import NOTEBOOK_TASK
from phlareweb.cli.run_summary.layout import report_lines
from phlareweb.cli.run_summary.report import RunReport


class CellReport(RunReport):
    """A report that is printed once, and not saved."""

    def lines(self) -> list[str]:
        """Return the tables as plain text. Names are not escaped."""
        return report_lines(self.saved_run(NOTEBOOK_TASK, "", time.time_ns()))
