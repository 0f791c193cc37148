"""The nodes of a parsed PromQL expression. They are immutable, and compared by identity."""

from dataclasses import dataclass
from enum import StrEnum
from typing import Literal

from ingest.profiles.labels.selector import Matcher
from ingest.promql.durations import Duration


class ValueType(StrEnum):
    """The type of an expression, with Prometheus' name for it."""

    SCALAR = "scalar"
    STRING = "string"
    VECTOR = "vector"
    MATRIX = "matrix"


#: The argument of ``@``: Unix milliseconds, or an end of the query's range.
type FixedTime = int | Literal["start", "end"]


@dataclass(frozen=True, slots=True)
class Matching:
    """Rule by which an operator matches the series of two vectors."""

    names: tuple[str, ...] = ()
    is_on: bool = False  #: true for ``on``, false for ``ignoring``
    many: str = ""  #: the "many" side: ``left``, ``right``, or empty for one-to-one
    included: tuple[str, ...] = ()  #: labels copied from the "one" side
    fill_left: float | None = None  #: default value where this side has no match
    fill_right: float | None = None


@dataclass(frozen=True, slots=True, eq=False)
class NumberLiteral:
    value: float


@dataclass(frozen=True, slots=True, eq=False)
class StringLiteral:
    value: str


@dataclass(frozen=True, slots=True, eq=False)
class Parentheses:
    operand: Expression


@dataclass(frozen=True, slots=True, eq=False)
class Negation:
    operand: Expression
    value_type: ValueType


@dataclass(frozen=True, slots=True, eq=False)
class VectorSelector:
    name: str  #: the metric name before the braces, or empty
    #: The matchers in the braces, one tuple per ``or`` alternative. There is at least one tuple.
    alternatives: tuple[tuple[Matcher, ...], ...]
    offset_ms: Duration = 0
    at: FixedTime | None = None
    boundaries: str = ""  #: ``anchored`` or ``smoothed``


@dataclass(frozen=True, slots=True, eq=False)
class MatrixSelector:
    selector: VectorSelector
    range_ms: Duration


@dataclass(frozen=True, slots=True, eq=False)
class Subquery:
    operand: Expression
    range_ms: Duration
    step_ms: Duration  #: 0 for the default
    offset_ms: Duration = 0
    at: FixedTime | None = None


@dataclass(frozen=True, slots=True, eq=False)
class Aggregation:
    operator: str
    operand: Expression
    parameter: Expression | None
    labels: tuple[str, ...]
    is_without: bool


@dataclass(frozen=True, slots=True, eq=False)
class BinaryOperation:
    operator: str
    left: Expression
    right: Expression
    matching: Matching
    returns_bool: bool
    value_type: ValueType  #: stored, so that checking the types of a long sum takes linear time


@dataclass(frozen=True, slots=True)
class Signature:
    """The types of a function's arguments and of its result."""

    argument_types: tuple[ValueType, ...]
    #: Unless this is 0, the last argument is optional and may occur this often. -1 means no limit.
    variadic: int = 0
    return_type: ValueType = ValueType.VECTOR


@dataclass(frozen=True, slots=True, eq=False)
class Call:
    name: str
    signature: Signature
    arguments: tuple[Expression, ...]


type Expression = (
    NumberLiteral
    | StringLiteral
    | Parentheses
    | Negation
    | VectorSelector
    | MatrixSelector
    | Subquery
    | Aggregation
    | BinaryOperation
    | Call
)


def type_of(node: Expression) -> ValueType:
    while isinstance(node, Parentheses):
        node = node.operand
    match node:
        case NumberLiteral():
            return ValueType.SCALAR
        case StringLiteral():
            return ValueType.STRING
        case MatrixSelector() | Subquery():
            return ValueType.MATRIX
        case Negation() | BinaryOperation():
            return node.value_type
        case Call():
            return node.signature.return_type
    return ValueType.VECTOR


def children(node: Expression) -> tuple[Expression, ...]:
    """Return the node's direct subexpressions."""
    match node:
        case Parentheses() | Negation() | Subquery():
            return (node.operand,)
        case MatrixSelector():
            return (node.selector,)
        case Aggregation():
            return (node.operand,) if node.parameter is None else (node.operand, node.parameter)
        case BinaryOperation():
            return node.left, node.right
        case Call():
            return node.arguments
    return ()
