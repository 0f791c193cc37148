"""Expands Prometheus alert templates such as ``{{ $value | humanizePercentage }}``.

This interpreter is more lenient than Go's: integers can be compared with floats, and ``printf`` accepts numeric strings
as numbers. It is our own, because the packages for Go's templates are unmaintained, incomplete or bindings to Go.
"""

import inspect
from collections import ChainMap
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple
from urllib.parse import urlsplit

from ingest.alerting.rules.template_functions import FUNCTIONS, MAX_CHARS, check_length, format_value
from ingest.alerting.rules.template_syntax import (
    Call,
    Constant,
    Control,
    Expression,
    Fields,
    Jump,
    Node,
    Pipeline,
    Template,
    TemplateSyntaxError,
    Use,
    parse_template,
)
from ingest.alerting.rules.template_times import METHODS
from ingest.scheduling.bounded_cache import bounded_cache

#: Limits per expansion: executed nodes, and queries.
_MAX_STEPS: Final = 20_000
_MAX_QUERIES: Final = 50
_FAULTS: Final = (TypeError, ValueError, ArithmeticError, AttributeError, LookupError, RecursionError)


@dataclass(frozen=True, slots=True)
class Subject:
    """The data that a template is expanded with. Also represents one result of a template's query."""

    labels: Mapping[str, str]
    value: float
    query: Callable[[str], Sequence[Subject]] = field(default=lambda _: (), repr=False)
    moment_ms: int = field(default=0, repr=False)
    site: str = field(default="", repr=False)  #: external URL

    def __str__(self) -> str:
        return f"{{{format_value(self.labels)} {format_value(self.value)}}}"


class Piece(NamedTuple):
    """A fragment of a template's output."""

    text: str
    is_written: bool  #: True for the rule author's literal text; False for a substituted, untrusted value


_FIELDS: Final[Mapping[str, Callable[[Subject], object]]] = {
    "Labels": lambda subject: subject.labels,
    "Value": lambda subject: subject.value,
    "ExternalLabels": lambda _: {},
    "ExternalURL": lambda subject: subject.site,
}
_VARIABLES: Final[Mapping[str, Callable[[Subject], object]]] = {
    **{f"${name[0].lower()}{name[1:]}": of for name, of in _FIELDS.items()},
    "$": lambda subject: subject,
}
#: Functions without arguments.
_OF_SUBJECT: Final[Mapping[str, Callable[[Subject], object]]] = {
    "externalURL": lambda subject: subject.site,
    "now": lambda subject: subject.moment_ms / 1000,
    "pathPrefix": lambda subject: urlsplit(subject.site).path,
}
#: Minimum and maximum argument counts of the functions that are not in ``FUNCTIONS``.
_ARGUMENTS: Final = {**dict.fromkeys(_OF_SUBJECT, (0, 0)), "query": (1, 1), "and": (1, MAX_CHARS), "or": (1, MAX_CHARS)}


def expand(text: str, subject: Subject) -> str:
    """Expand a template. If the expansion fails, return an error message instead of the output."""
    return "".join(piece.text for piece in expand_pieces(text, subject)) if "{{" in text else text


def expand_pieces(text: str, subject: Subject) -> tuple[Piece, ...]:
    """Like :func:`expand`, but return the output in pieces. The caller can then escape the substituted values and leave
    the literal text unchanged.
    """
    try:
        return _Expansion(compile_template(text), subject).pieces()
    except _FAULTS as error:
        return (Piece(f"<error expanding template: {str(error)[:500]}>", is_written=False),)


@bounded_cache(8 << 20)
def compile_template(text: str) -> Template:
    """Parse a template, with caching. Raises TemplateSyntaxError."""
    return parse_template(text, list(_VARIABLES), _check_call)


def _check_call(name: str, count: int) -> None:
    if name not in FUNCTIONS and name not in _ARGUMENTS:
        raise TemplateSyntaxError(
            f"{name!r} is not a function; choose from {', '.join(sorted([*FUNCTIONS, *_ARGUMENTS]))}"
        )
    least, most = _ARGUMENTS.get(name) or _arguments_of(FUNCTIONS[name])
    if not least <= count <= most:
        raise TemplateSyntaxError(f"{name} takes {least} value{'' if least == 1 else 's'}")


def _arguments_of(function: Callable[..., object]) -> tuple[int, int]:
    parameters = inspect.signature(function).parameters.values()
    single = [parameter for parameter in parameters if parameter.kind is not parameter.VAR_POSITIONAL]
    return sum(parameter.default is parameter.empty for parameter in single), len(single) if len(single) == len(
        parameters
    ) else MAX_CHARS


Scope = ChainMap[str, Any]


class _Expansion:
    """One expansion of a template. May raise any exception in ``_FAULTS``."""

    def __init__(self, template: Template, subject: Subject) -> None:
        self._template = template
        self._subject = subject
        self._pieces: list[Piece] = []
        self._steps = self._queries = self._chars = 0

    def pieces(self) -> tuple[Piece, ...]:
        """Run the template and return its output."""
        variables = {name: of(self._subject) for name, of in _VARIABLES.items()}
        self._run(self._template.nodes, ChainMap({".": self._subject, **variables}))
        return tuple(self._pieces)

    def _step(self) -> None:
        self._steps += 1
        if self._steps > _MAX_STEPS:
            raise ValueError(f"the template takes more than {_MAX_STEPS} steps")

    def _run(self, nodes: Sequence[Node], scope: Scope) -> Jump | None:
        """Execute the nodes. Return the ``break`` or ``continue`` that stopped them, if any."""
        self._step()
        for node in nodes:
            match node:
                case str():
                    self._add(node, is_written=True)
                case Pipeline():
                    value = self._run_pipeline(node, scope)
                    if not node.variables:
                        self._add(format_value(value), is_written=False)
                case Control():
                    if jump := self._control(node, scope.new_child()):
                        return jump
                case Use():
                    if node.name not in self._template.defined:
                        raise ValueError(f"template {node.name!r} not defined")
                    given = dict.fromkeys(".$", self._run_pipeline(node.pipeline, scope))
                    self._run(self._template.defined[node.name], ChainMap(given))
                case Jump():
                    return node
        return None

    def _add(self, text: str, is_written: bool) -> None:
        self._chars += len(text)
        if self._chars > MAX_CHARS:
            raise ValueError(f"the template's output has more than {MAX_CHARS} characters")
        self._pieces.append(Piece(text, is_written))

    def _control(self, node: Control, scope: Scope) -> Jump | None:
        value = self._run_pipeline(node.pipeline, scope)
        if not value:
            return self._run(node.otherwise, scope)
        if node.word != "range":
            return self._run(node.body, scope.new_child({".": value}) if node.word == "with" else scope)
        for key, entry in _entries(value):
            _assign(node.pipeline, (key, entry), scope)
            if self._run(node.body, scope.new_child({".": entry})) == Jump("break"):
                break
        return None

    def _run_pipeline(self, pipeline: Pipeline, scope: Scope) -> Any:
        value = self._value(pipeline.expression, scope)
        _assign(pipeline, (value, value), scope)
        return value

    def _value(self, expression: Expression, scope: Scope) -> Any:
        self._step()
        match expression:
            case Constant():
                return expression.value
            case Fields():
                value = (
                    scope[expression.of] if isinstance(expression.of, str) else self._run_pipeline(expression.of, scope)
                )
                for number, name in enumerate(expression.names, 1):
                    given = expression.arguments if number == len(expression.names) else ()
                    value = _field(value, name, [self._value(argument, scope) for argument in given])
            case Call():
                value = self._call(expression.name, (self._value(argument, scope) for argument in expression.arguments))
        return check_length(value) if isinstance(value, str) else value

    def _call(self, name: str, arguments: Iterable[Any]) -> Any:
        if name in ("and", "or"):  # short-circuit evaluation
            for value in arguments:
                if bool(value) == (name == "or"):
                    break
            return value
        if name == "query":
            self._queries += 1
            if self._queries > _MAX_QUERIES:
                raise ValueError(f"the template has more than {_MAX_QUERIES} queries")
            return list(self._subject.query(str(*arguments)))
        return _OF_SUBJECT[name](self._subject) if name in _OF_SUBJECT else FUNCTIONS[name](*arguments)


def _entries(value: Any) -> Iterable[tuple[object, object]]:
    if isinstance(value, Mapping):
        return sorted(value.items())
    if isinstance(value, list | int):
        return enumerate(range(value) if isinstance(value, int) else value)
    raise ValueError(f"range can't iterate over {format_value(value)}")


def _assign(pipeline: Pipeline, values: tuple[object, object], scope: Scope) -> None:
    """Assign a pair of values to the pipeline's variables. If there is only one variable, it gets the second value."""
    for name, value in zip(reversed(pipeline.variables), reversed(values), strict=False):
        owner = (
            scope if pipeline.declares else next((variables for variables in scope.maps if name in variables), scope)
        )
        owner[name] = value


def _field(value: Any, name: str, arguments: Sequence[Any]) -> Any:
    if (method := METHODS.get((type(value), name))) is not None:
        return method(value, *arguments)
    if arguments:
        raise ValueError(f"{name} is not a method")
    if isinstance(value, Mapping):
        return value.get(name, "")
    if isinstance(value, Subject) and name in _FIELDS:
        return _FIELDS[name](value)
    raise ValueError(f"can't evaluate field {name} of {format_value(value)}")
