"""The table of top functions: CSV for a single profile, and rows for a diff of two profiles."""

import csv
import io
from dataclasses import dataclass

from ingest.profiles.flamegraph.flamegraph import top_functions
from ingest.profiles.stacks.columns import StackProfile

#: Leading characters that make a spreadsheet treat a cell as a formula.
_FORMULA = ("=", "+", "-", "@", "\t", "\r", "\n", "\uff1d", "\uff0b", "\uff0d", "\uff20")

_COLUMNS = ("function", "self", "total", "self_percent", "total_percent", "unit")


@dataclass(frozen=True, slots=True)
class FunctionDiff:
    """Values of one function in two profiles."""

    name: str
    left_self: int
    left_total: int
    right_self: int
    right_total: int


class _Rows(io.StringIO):
    """A buffer that converts each row's CRLF ending to LF."""

    def write(self, row: str) -> int:
        return super().write(row.removesuffix("\r\n") + "\n")


def top_csv(profile: StackProfile, unit: str) -> str:
    """Return a CSV row for each function with a value, sorted by descending self value.

    Names that a spreadsheet would run as a formula are prefixed with ``'``.
    """
    whole = int(profile.node_self.sum())
    out = _Rows()
    # With a CRLF terminator, the writer also quotes fields that contain a lone CR, which spreadsheets treat as a
    # newline.
    writer = csv.writer(out, lineterminator="\r\n")
    writer.writerow(_COLUMNS)
    for name, own, total in top_functions(profile):
        writer.writerow((harmless(name), own, total, _percent(own, whole), _percent(total, whole), harmless(unit)))
    return out.getvalue()


def top_diff(left: StackProfile, right: StackProfile) -> list[FunctionDiff]:
    """Return a row for each function of either profile, sorted by the change in its share, largest first.

    The share is the function's total divided by the profile's total. A longer range or more traffic therefore does not
    count as a change, and callers sort next to their callees. Ties are broken by the function's self share, then by
    name.
    """
    rows: dict[str, list[int]] = {}
    for column, profile in ((0, left), (2, right)):
        for name, own, total in top_functions(profile):
            row = rows.setdefault(name, [0, 0, 0, 0])
            row[column] += own
            row[column + 1] += total
    found = [FunctionDiff(name, *row) for name, row in rows.items()]
    wholes = int(left.node_self.sum()) or 1, int(right.node_self.sum()) or 1

    def change(before: int, after: int) -> float:
        return abs(after / wholes[1] - before / wholes[0])

    found.sort(
        key=lambda row: (-change(row.left_total, row.right_total), -change(row.left_self, row.right_self), row.name)
    )
    return found


def harmless(text: str) -> str:
    """Escape ``text`` so that spreadsheets do not treat it as a formula."""
    return f"'{text}" if text.startswith(_FORMULA) else text


def _percent(part: int, whole: int) -> str:
    return f"{100 * part / whole:.3f}" if whole else "0.000"
