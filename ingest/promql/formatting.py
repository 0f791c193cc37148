"""Formats an expression as Prometheus' ``format_query`` endpoint does."""

import json
from collections.abc import Iterable, Iterator
from typing import Final

from ingest.profiles.labels.selector import matcher_text, quoted_name
from ingest.promql import nodes
from ingest.promql.aggregate import number_text
from ingest.promql.durations import Duration, Seconds
from phlareweb.common.time_units import MS_PER_DAY, MS_PER_SECOND

#: An expression with more characters is split into lines.
_MAX_LINE_CHARS: Final = 100
_INDENT: Final = "  "
_UNITS_MS: Final = ((MS_PER_DAY, "d"), (3_600_000, "h"), (60_000, "m"), (MS_PER_SECOND, "s"), (1, "ms"))


def format_expression(expression: nodes.Expression) -> str:
    return "".join(_Formatter().pieces(expression, ""))


def duration_text(milliseconds: int) -> str:
    """Format a duration in Prometheus syntax, such as ``1h30m``. Years and weeks are used only if they are whole."""
    for unit_ms, unit in ((365 * MS_PER_DAY, "y"), (7 * MS_PER_DAY, "w")):
        if milliseconds and milliseconds % unit_ms == 0:
            return f"{milliseconds // unit_ms}{unit}"
    parts = []
    for unit_ms, unit in _UNITS_MS:
        count, milliseconds = divmod(milliseconds, unit_ms)
        parts += [f"{count}{unit}"] if count else []
    return "".join(parts) or "0s"


class _Formatter:
    def __init__(self) -> None:
        self._lines: dict[nodes.Expression, str | None] = {}

    def pieces(self, node: nodes.Expression, indent: str) -> list[str]:
        """Return the text of a node in pieces, the first of which is ``indent``."""
        if (line := self._line(node)) is not None:
            return [indent, line]
        before, operands, after = _parts(node)
        inner = indent + _INDENT
        if isinstance(node, nodes.BinaryOperation):
            operator = f"\n{indent}{_operator_text(node)}\n"
            return [*self.pieces(node.left, inner), operator, *self.pieces(node.right, inner)]
        if not operands:
            return [indent, before]
        if isinstance(node, nodes.Negation | nodes.Subquery):
            return [indent, before, *self.pieces(node.operand, indent)[1:], after]
        pieces = [indent, before]
        for index, operand in enumerate(operands):
            pieces += [",\n" if index else "\n", *self.pieces(operand, inner)]
        return [*pieces, "\n", indent, after]

    def _line(self, node: nodes.Expression) -> str | None:
        """Return a node as one line, or None if that is too long."""
        if node not in self._lines:
            before, operands, after = _parts(node)
            separator = f" {_operator_text(node)} " if isinstance(node, nodes.BinaryOperation) else ", "
            texts = [text for text in list(map(self._line, operands)) if text is not None]
            line = before + separator.join(texts) + after
            self._lines[node] = line if len(texts) == len(operands) and len(line) <= _MAX_LINE_CHARS else None
        return self._lines[node]


def _parts(node: nodes.Expression) -> tuple[str, tuple[nodes.Expression, ...], str]:
    """Return the text before a node's operands, the operands, and the text after them."""
    match node:
        case nodes.NumberLiteral():
            return _number_text(node.value), (), ""
        case nodes.StringLiteral():
            return json.dumps(node.value, ensure_ascii=False), (), ""
        case nodes.VectorSelector():
            return _selector_text(node) + _modifiers_text(node), (), ""
        case nodes.MatrixSelector():
            selector = node.selector
            return f"{_selector_text(selector)}[{_length_text(node.range_ms)}]{_modifiers_text(selector)}", (), ""
        case nodes.Parentheses():
            return "(", (node.operand,), ")"
        case nodes.Negation():
            return "-", (node.operand,), ""
        case nodes.Subquery():
            step = _length_text(node.step_ms) if node.step_ms else ""
            return "", (node.operand,), f"[{_length_text(node.range_ms)}:{step}]{_modifiers_text(node)}"
        case nodes.Aggregation():
            keyword = "without" if node.is_without else "by"
            grouping = f" {keyword} {_labels_text(node.labels)} " if node.labels or node.is_without else ""
            return f"{node.operator}{grouping}(", tuple(filter(None, (node.parameter, node.operand))), ")"
        case nodes.BinaryOperation():
            return "", (node.left, node.right), ""
    return f"{node.name}(", node.arguments, ")"


def _operator_text(node: nodes.BinaryOperation) -> str:
    return " ".join((node.operator, *(["bool"] if node.returns_bool else []), *_matching_texts(node.matching)))


def _matching_texts(matching: nodes.Matching) -> Iterator[str]:
    if matching.names or matching.is_on or matching.many:
        yield f"{'on' if matching.is_on else 'ignoring'} {_labels_text(matching.names)}"
    if matching.many:
        yield f"group_{matching.many} {_labels_text(matching.included)}"
    fills = {"fill_left": matching.fill_left, "fill_right": matching.fill_right}
    if matching.fill_left == matching.fill_right:
        fills = {"fill": matching.fill_left}
    yield from (f"{keyword} ({_number_text(value)})" for keyword, value in fills.items() if value is not None)


def _selector_text(node: nodes.VectorSelector) -> str:
    matchers = " or ".join(",".join(sorted(map(matcher_text, alternative))) for alternative in node.alternatives)
    return f"{node.name}{{{matchers}}}" if matchers else node.name


def _modifiers_text(node: nodes.VectorSelector | nodes.Subquery) -> str:
    text = f" {node.boundaries}" if isinstance(node, nodes.VectorSelector) and node.boundaries else ""
    if node.at is not None:
        text += f" @ {node.at}()" if isinstance(node.at, str) else f" @ {node.at / MS_PER_SECOND:.3f}"
    if not isinstance(node.offset_ms, int):
        text += f" offset {_formula_text(node.offset_ms)}"
    elif node.offset_ms:
        text += f" offset {'-' if node.offset_ms < 0 else ''}{duration_text(abs(node.offset_ms))}"
    return text


def _length_text(duration: Duration) -> str:
    return duration_text(duration) if isinstance(duration, int) else _formula_text(duration)


def _formula_text(seconds: Seconds) -> str:
    if isinstance(seconds, float):
        return f"({_number_text(seconds)})" if seconds < 0 else _number_text(seconds)
    operands = map(_formula_text, seconds.operands)
    if seconds.operator.isidentifier():
        return f"{seconds.operator}({', '.join(operands)})"
    return f"({f' {seconds.operator} '.join(operands)})"


def _labels_text(names: Iterable[str]) -> str:
    return f"({', '.join(map(quoted_name, names))})"


def _number_text(value: float) -> str:
    return number_text(value).removeprefix("+")  # in `+Inf ^ 2`, the sign would be an operator
