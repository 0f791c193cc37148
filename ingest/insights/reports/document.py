"""The format-independent model of a report: text, key figures, tables and charts.

All formats are rendered from this model. Charts are SVG with percentage widths, drawn on the server, so they need no
script and fit both phones and paper. There is no PDF library, because every browser can print.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from ingest.insights.reports.pictures import Chart, FlameGraphPicture


class Text(NamedTuple):
    """Text with an optional link."""

    text: str
    url: str = ""


class Column(NamedTuple):
    """A column header."""

    title: str
    kind: str = "text"  #: or ``name``, ``number``, ``chart``


class Cell(NamedTuple):
    """A table cell: lines of text, or a chart."""

    column: Column
    lines: Sequence[Text] = ()
    chart: Chart | None = None


@dataclass(frozen=True, slots=True)
class Table:
    """A table. Every row has one cell per column."""

    rows: Sequence[Sequence[Cell]]

    @property
    def columns(self) -> list[Column]:
        """The column headers."""
        return [cell.column for cell in self.rows[0]]


#: The values that :func:`table` accepts for a cell.
Content = str | Text | list[Text] | Chart


def table(columns: Sequence[Column], rows: Sequence[Sequence[Content]]) -> Table | None:
    """Build a table, omitting empty columns. Returns None if there are no rows."""
    cells = [[_cell(column, content) for column, content in zip(columns, row, strict=True)] for row in rows]
    is_used = [any(row[at].lines or row[at].chart for row in cells) for at in range(len(columns))]
    return Table([[cell for cell, used in zip(row, is_used, strict=True) if used] for row in cells]) if rows else None


def _cell(column: Column, content: Content) -> Cell:
    if isinstance(content, Chart):
        return Cell(column, chart=content)
    lines = content if isinstance(content, list) else [content if isinstance(content, Text) else Text(content)]
    return Cell(column, [line for line in lines if line.text])


class Figure(NamedTuple):
    """A key figure."""

    title: str
    value: str
    note: str = ""


@dataclass(frozen=True, slots=True)
class Section:
    """A titled section of a document."""

    title: str
    verdict: str = ""  #: set if the section is a comparison
    lead: str = ""
    sentences: Sequence[str] = ()
    changes: Table | None = None  #: of the routes and tasks, if the section is a comparison
    table: Table | None = None
    chart: Chart | None = None
    flames: Sequence[FlameGraphPicture] = ()
    link: Text | None = None

    @property
    def tables(self) -> list[Table]:
        """Those that the section has, in their order."""
        return [own for own in (self.changes, self.table) if own is not None]


@dataclass(frozen=True, slots=True)
class Document:
    """A complete document. Names from profiles are already escaped for one output format."""

    title: str
    subtitle: str
    file_name: str  #: without an extension
    summary: Sequence[str] = ()  #: the main conclusions
    warnings: Sequence[str] = ()  #: notes on missing data
    figures: Sequence[Figure] = ()
    chart: Chart | None = None
    sections: Sequence[Section] = ()
    footnotes: Sequence[str] = ()
