"""The rows that divide the requests without a route among their handlers."""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import Final

from phlareweb.cli.run_summary.line_paths import PathTimes
from phlareweb.common.line_costs.handlers import handler_shares
from phlareweb.common.line_costs.row_documents import share_document
from phlareweb.common.line_costs.rows import SourceTexts, paired_rows
from phlareweb.common.profiles.call_sites import CallSite
from phlareweb.common.text.service_lines import RowText, file_name, share_row
from phlareweb.common.text.units import share

#: A handler's largest innermost line is listed if it has this share of the handler's time.
_MIN_LINE_SHARE: Final = 0.2


def handler_rows(paths: PathTimes, sample_ns: float, sources: SourceTexts) -> list[tuple[RowText, float]]:
    """Return each handler's row and its share of the duration, or nothing if the stacks do not differ."""
    duration_ns = sum(paths.values())
    costs = handler_shares(paths, duration_ns, sample_ns)
    handlers = {cost.line for cost in costs}
    lines: defaultdict[CallSite | None, Counter[CallSite]] = defaultdict(Counter)
    for path, time_ns in paths.items():
        functions = (line._replace(line=0) for line in reversed(path))
        lines[next(filter(handlers.__contains__, functions), None)][path[-1]] += time_ns
    found = []
    for row in paired_rows(costs, [], True, lambda _costs: sources):
        details = [
            f"{share(time_ns, duration_ns)} {line.function} ({file_name(line.file)}:{line.line})"
            for line, time_ns in lines[row.now.site].most_common(1)
            if time_ns >= _MIN_LINE_SHARE * row.now.total * duration_ns
        ]
        found.append((share_row(share_document(row))._replace(details=details), row.now.total))
    return found
