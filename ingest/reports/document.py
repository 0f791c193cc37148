"""A report as it is read, whatever its format: sentences, figures, tables and pictures."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from ingest.reports.pictures import Chart, FlameGraphPicture


class Text(NamedTuple):
    """Words, which may lead somewhere."""

    text: str
    url: str = ""


class Column(NamedTuple):
    """The head of a column."""

    title: str
    kind: str = "text"  #: or ``name``, ``number``, ``chart``


class Cell(NamedTuple):
    """Lines of text, or a chart."""

    column: Column
    lines: Sequence[Text] = ()
    chart: Chart | None = None


@dataclass(frozen=True, slots=True)
class Table:
    """Rows that have a cell for each column."""

    rows: Sequence[Sequence[Cell]]

    @property
    def columns(self) -> list[Column]:
        """Its heads."""
        return [cell.column for cell in self.rows[0]]


#: What a cell is made of.
Content = str | Text | list[Text] | Chart


def table(columns: Sequence[Column], rows: Sequence[Sequence[Content]]) -> Table | None:
    """Return a table without the columns that are empty; None without rows."""
    cells = [[_cell(column, one) for column, one in zip(columns, row, strict=True)] for row in rows]
    is_used = [any(row[at].lines or row[at].chart for row in cells) for at in range(len(columns))]
    return Table([[one for one, used in zip(row, is_used, strict=True) if used] for row in cells]) if rows else None


def _cell(column: Column, content: Content) -> Cell:
    if isinstance(content, Chart):
        return Cell(column, chart=content)
    lines = content if isinstance(content, list) else [content if isinstance(content, Text) else Text(content)]
    return Cell(column, [one for one in lines if one.text])


class Figure(NamedTuple):
    """A key figure."""

    title: str
    value: str
    note: str = ""


@dataclass(frozen=True, slots=True)
class Section:
    """A part with a title."""

    title: str
    verdict: str = ""  #: of a comparison
    lead: str = ""
    sentences: Sequence[str] = ()
    table: Table | None = None
    chart: Chart | None = None
    flames: Sequence[FlameGraphPicture] = ()
    link: Text | None = None


@dataclass(frozen=True, slots=True)
class Document:
    """Its texts are ready for one format: names that programs sent are escaped as far as that format needs it."""

    title: str
    subtitle: str
    file_name: str  #: without an extension
    summary: Sequence[str] = ()  #: all that a hurried reader needs
    warnings: Sequence[str] = ()  #: what is missing
    figures: Sequence[Figure] = ()
    chart: Chart | None = None
    sections: Sequence[Section] = ()
    footnotes: Sequence[str] = ()
