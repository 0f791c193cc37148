"""Renders a document as Markdown, for wikis and pull requests. Charts become text, since inline images are
not shown.
"""

from collections.abc import Iterator
from typing import Final
from urllib.parse import quote

from ingest.insights.reports.document import Cell, Document, Section, Table, Text
from ingest.text.chat_text import escape_for

#: Escapes a name for Markdown: anything but plain words becomes inline code.
escape: Final = escape_for("")


def as_markdown(document: Document) -> str:
    """Render a document whose names have been escaped with :data:`escape`."""
    return "\n\n".join(filter(None, _blocks(document))) + "\n"


def _blocks(document: Document) -> Iterator[str]:
    yield f"# {document.title}"
    yield document.subtitle
    yield from (f"> {warning}" for warning in document.warnings)
    yield "\n".join(f"- {sentence}" for sentence in document.summary)
    yield " · ".join(
        f"{figure.title}: **{figure.value}**" + (f" ({figure.note})" if figure.note else "")
        for figure in document.figures
    )
    if document.chart is not None:
        yield f"Cores over time: {document.chart.bars}"
    for section in document.sections:
        yield from _section(section)
    yield " ".join(document.footnotes)


def _section(section: Section) -> Iterator[str]:
    yield f"## {section.title}" + (f" ({section.verdict})" if section.verdict else "")
    yield section.lead and f"**{section.lead}**"
    yield " ".join(section.sentences)
    yield from map(_table, section.tables)
    yield "" if section.link is None else _text(section.link)


def _table(table: Table) -> str:
    rows = [
        [column.title for column in table.columns],
        ["---:" if column.kind == "number" else "---" for column in table.columns],
        *([_cell(cell) for cell in row] for row in table.rows),
    ]
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def _cell(cell: Cell) -> str:
    return cell.chart.bars if cell.chart is not None else ", ".join(map(_text, cell.lines)).replace("|", "\\|")


def _text(text: Text) -> str:
    return f"[{text.text}]({quote(text.url, safe='%/:?&=#+,@~;')})" if text.url else text.text
