"""Builds a standalone document, or a report section, from a comparison."""

from typing import Final

from ingest.insights.findings.findings import difference, explore
from ingest.insights.releases.analysis.call_summary import describe_handler
from ingest.insights.releases.analysis.comparison import ChangeKind, FunctionChange
from ingest.insights.releases.analysis.summary import MAX_DESCRIBED, caveat, sentence
from ingest.insights.releases.verdicts import SMALLEST_CHANGE
from ingest.insights.reports.document import Column, Content, Document, Section, Table, Text, table
from ingest.insights.reports.explanation import Explanation, Line
from ingest.insights.reports.pictures import FlameGraphPicture, flames
from ingest.insights.reports.wording import Style, format_time, number
from ingest.profiles.labels.selector import selector_text
from phlareweb.common.text.units import quantity

SHARES: Final = (
    "Shares are percentages of the whole profile and include callees, so they do not depend on the total load."
)
_COLUMNS: Final = (
    Column("Function", "name"),
    Column("Before", "number"),
    Column("After", "number"),
    Column("Cores", "number"),
    Column("Called from"),
    Column("Source line"),
    Column("Note"),
)
_SIDES: Final = (
    Column("Side", "name"),
    Column("Labels"),
    Column("Time"),
    *(Column(title, "number") for title in ("Profiles", "Total")),
)


def comparison_document(explanation: Explanation, style: Style) -> Document:
    """Return a comparison as a standalone document."""
    kind = explanation.right.profile_type
    assert kind is not None
    rows: list[list[Content]] = [
        [
            Text(name, style.url(explore(selection))),
            style.escape(selector_text(selection.matchers)),
            style.span(selection.start_ms, selection.until_ms),
            str(size.profiles),
            quantity(size.total, kind.sample_unit),
        ]
        for name, selection, size in (
            ("A, before", explanation.left, explanation.found.left),
            ("B, after", explanation.right, explanation.found.right),
        )
    ]
    return Document(
        title="Comparison",
        subtitle=style.escape(kind.id) + (f" · tenant {style.escape(style.tenant)}" if style.tenant else ""),
        file_name=f"comparison-{format_time(explanation.right.until_ms, '%Y-%m-%d-%H%M', style.zone)}",
        sections=[
            comparison_section("What changed", explanation, ("A, before", "B, after"), style),
            Section("What was compared", table=table(_SIDES, rows)),
        ],
        footnotes=[SHARES],
    )


def comparison_section(
    title: str, explanation: Explanation, captions: tuple[str, str], style: Style, cores: float | None = None
) -> Section:
    """Return a report section with a comparison's summary, functions and flame graphs.

    ``cores`` is the CPU usage of the comparison's right side.
    """
    others = (
        describe_handler(other, escape=style.escape) for other in (explanation.found.handlers or ())[MAX_DESCRIBED:]
    )
    return Section(
        title,
        verdict=explanation.found.verdict.value,
        lead=comparison_summary(explanation, style),
        sentences=list(filter(None, (explanation.found.why_unsure, caveat(explanation.found, style.escape), *others))),
        table=_functions(explanation, style, cores),
        flames=_pictures(explanation, captions, style),
        link=Text("Open the comparison", url)
        if (url := style.url(difference(explanation.left, explanation.right)))
        else None,
    )


def comparison_summary(explanation: Explanation, style: Style) -> str:
    """Summarize a comparison in words."""
    kind = explanation.right.profile_type
    assert kind is not None
    return sentence(explanation.found, kind, SMALLEST_CHANGE, escape=style.escape)


def source_location(line: Line, style: Style) -> str:
    """Format a source location as ``file:line``."""
    return style.escape(f"{line.file}:{line.line}" if line.line else line.file)


def _functions(explanation: Explanation, style: Style, cores: float | None) -> Table | None:
    def row(found: FunctionChange) -> list[Content]:
        side = explanation.left if found.change is ChangeKind.GONE else explanation.right
        added = cores * explanation.added_share(found) if cores is not None and found.is_cause else None
        lines = explanation.lines.get(found.function, ())
        return [
            Text(style.escape(found.function), style.url(explore(side, function=found.function))),
            f"{100 * found.left_share:.1f} %",
            f"{100 * found.right_share:.1f} %",
            "" if added is None else f"{number(added)} {'more' if added > 0 else 'less'}",
            [Text(style.escape(caller)) for caller in found.callers],
            [
                Text(source_location(line, style) + (f" ({100 * line.part:.0f} %)" if lines[1:] else ""), line.url)
                for line in lines
            ],
            ("" if found.code_points else "load") if found.is_certain else "may be chance",
        ]

    return table(_COLUMNS, [row(found) for found in explanation.functions])


def _pictures(explanation: Explanation, captions: tuple[str, str], style: Style) -> list[FlameGraphPicture]:
    marks = {
        found.function: "grew" if found.points > 0 else "shrank" for found in explanation.functions if found.is_certain
    }
    sides = () if explanation.graphs is None else zip(explanation.graphs, captions, strict=True)
    names = " or ".join(sorted(name for _, name in explanation.focus))
    only = names and f", only stacks through {style.escape(names)}"
    return [flames(graph, caption + only, marks, style.escape) for graph, caption in sides if graph.total > 0]
