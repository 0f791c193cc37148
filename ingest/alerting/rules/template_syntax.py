"""Parses Go ``text/template`` syntax into a tree."""

import codecs
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

_TOKEN: Final = re.compile(
    r"""(?P<end>\s+-\}\}\s*|\s*\}\})
      | (?P<chained>(?<=\))(?:\.\w+)+)
      | \s*(?: (?P<comment>/\*.*?\*/)
             | (?P<text>"(?:\\.|[^"\\\n])*"|`[^`]*`)
             | (?P<number>[-+]?(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d+)?)
             | (?P<path>\$\w*(?:\.\w+)*|(?:\.\w+)+|\.)
             | (?P<word>\w+(?:\.\w+)*)
             | (?P<sign>:=|[|(),=]) )""",
    re.VERBOSE | re.DOTALL,
)
_ESCAPE: Final = re.compile(r'\\(?:[abfnrtv\\"]|x[0-7][0-9a-fA-F]|u(?![dD][89a-fA-F])[0-9a-fA-F]{4}|(.))')
_CONSTANTS: Final = {"true": True, "false": False, "nil": None}
_MAX_DEPTH: Final = 50


class TemplateSyntaxError(ValueError):
    """The template is invalid or unsupported.

    The error message has no final full stop, so that it can be embedded in another message.
    """


@dataclass(frozen=True, slots=True)
class Constant:
    """A number, string, boolean or nil literal."""

    value: object


@dataclass(frozen=True, slots=True)
class Fields:
    """A chain of field accesses, starting from a variable, from ``.`` or from a parenthesized pipeline.

    The last element of the chain may be a method call.
    """

    of: str | Pipeline
    names: Sequence[str]
    arguments: Sequence[Expression] = ()


@dataclass(frozen=True, slots=True)
class Call:
    """A function with its arguments."""

    name: str
    arguments: Sequence[Expression]


Expression = Constant | Fields | Call


@dataclass(frozen=True, slots=True)
class Pipeline:
    """An expression, optionally assigned to variables. The parser has rewritten ``a | f`` as ``f a``."""

    expression: Expression
    variables: Sequence[str] = ()
    declares: bool = False


@dataclass(frozen=True, slots=True)
class Control:
    """An ``if``, ``with`` or ``range`` action."""

    word: str
    pipeline: Pipeline
    body: Sequence[Node]
    otherwise: Sequence[Node]


@dataclass(frozen=True, slots=True)
class Use:
    """A ``template`` action, which runs a named template with ``.`` set to the pipeline's value."""

    name: str
    pipeline: Pipeline


@dataclass(frozen=True, slots=True)
class Jump:
    """A ``break`` or ``continue`` action."""

    word: str


#: A string node is literal text.
Node = str | Pipeline | Control | Use | Jump


class Template(NamedTuple):
    """A parsed template and the named templates that it defines."""

    nodes: Sequence[Node]
    defined: Mapping[str, Sequence[Node]]


class _Token(NamedTuple):
    kind: str
    text: str


def parse_template(text: str, variables: Sequence[str], check_call: Callable[[str, int], None]) -> Template:
    """Parse a template. Raises TemplateSyntaxError.

    ``check_call`` is called with the name and argument count of each function call, and may raise the same error.
    """
    parser = _Parser(list(_tokens(text)), list(variables), check_call)
    nodes = parser.nodes()
    if parser.next.kind:
        raise parser.out_of_place()
    return Template(nodes, parser.defined)


def _tokens(text: str) -> Iterator[_Token]:
    at = 0
    while (start := text.find("{{", at)) >= 0:
        is_trimmed = text[start + 2 : start + 3] == "-" and text[start + 3 : start + 4].isspace()
        yield _Token("written", text[at:start].rstrip() if is_trimmed else text[at:start])
        at, kind = start + 2 + is_trimmed, ""
        if "}}" not in text[at:]:
            raise TemplateSyntaxError("an opening {{ has no closing }}")
        while kind != "end":
            found = _TOKEN.match(text, at)
            if found is None:
                raise TemplateSyntaxError(f"cannot parse {text[at : at + 40].strip()!r}")
            at, kind = found.end(), str(found.lastgroup)
            yield _Token(kind, found[kind].strip())
    yield _Token("written", text[at:])


class _Parser:
    """A recursive-descent parser."""

    def __init__(self, tokens: list[_Token], variables: list[str], check_call: Callable[[str, int], None]) -> None:
        self._tokens = [_Token("", ""), *reversed(tokens)]  # reversed, so that pop() returns the next token
        self._variables = variables
        self._check_call = check_call
        self._depth = self._loops = 0
        self.defined: dict[str, Sequence[Node]] = {}

    @property
    def next(self) -> _Token:
        """The next token. Its kind is empty at the end of the input."""
        return self._tokens[-1]

    def out_of_place(self) -> TemplateSyntaxError:
        """Return the error for an unexpected next token."""
        return TemplateSyntaxError(f"{self.next.text!r} is not expected here")

    def nodes(self) -> Sequence[Node]:
        """Parse nodes up to ``else``, ``end`` or the end of the input."""
        nodes: list[Node] = []
        while self.next.kind and self.next not in (("word", "else"), ("word", "end")):
            if self.next.kind == "written":
                nodes.append(self._tokens.pop().text)
            else:
                nodes.append(self._action())
        return [node for node in nodes if node != ""]

    def _accept(self, kind: str, *texts: str) -> str:
        """Consume the next token if it matches ``kind`` and ``texts``, and return its text.

        Returns an empty string if the token does not match.
        """
        is_it = self.next.kind == kind and (not texts or self.next.text in texts)
        return self._tokens.pop().text if is_it else ""

    def _close(self) -> None:
        if not self._accept("end"):
            raise self.out_of_place()

    def _end(self, word: str) -> None:
        if not self._accept("word", "end"):
            raise TemplateSyntaxError(f"{word!r} has no matching 'end'")
        self._close()

    def _descend(self) -> None:
        self._depth += 1
        if self._depth > _MAX_DEPTH:
            raise TemplateSyntaxError("the template is nested too deeply")

    def _action(self) -> Node:
        if word := self._accept("word", "if", "with", "range"):
            return self._control(word)
        if word := self._accept("word", "define", "block", "template"):
            return self._parse_name(word)
        node: Node
        if self._loops and (word := self._accept("word", "break", "continue")):
            node = Jump(word)
        else:
            node = "" if self._accept("comment") else self._pipeline()
        self._close()
        return node

    def _control(self, word: str) -> Control:
        self._descend()
        known = len(self._variables)
        pipeline = self._pipeline(2 if word == "range" else 1)
        self._close()
        self._loops += word == "range"
        body = self.nodes()
        self._loops -= word == "range"
        otherwise: Sequence[Node] = ()
        has_else = self._accept("word", "else")
        if has_else and (chained := self._accept("word", "if", "with")):  # all branches share one ``end``
            otherwise = [self._control(chained)]
        else:
            if has_else:
                self._close()
                otherwise = self.nodes()
            self._end(word)
        del self._variables[known:]
        self._depth -= 1
        return Control(word, pipeline, body, otherwise)

    def _parse_name(self, word: str) -> Node:
        name = self._accept("text")
        if not name:
            raise TemplateSyntaxError(f"{word!r} needs a name in quotes")
        use = Use(_unquoted(name), Pipeline(Constant(None)) if self.next.kind == "end" else self._pipeline())
        self._close()
        if word != "template":
            self._descend()
            outside, self._variables, self._loops = (self._variables, self._loops), ["$"], 0
            self.defined[use.name] = self.nodes()
            self._end(word)
            self._variables, self._loops = outside
            self._depth -= 1
        return "" if word == "define" else use

    def _pipeline(self, most_variables: int = 1) -> Pipeline:
        variables: list[str] = []
        sign = ","
        while sign == "," and self.next.text[:1] == "$" and self._tokens[-2].text in (",", ":=", "="):
            variables.append(self._accept("path"))
            sign = self._accept("sign")
        if variables and (sign == "," or len(variables) > most_variables):
            raise TemplateSyntaxError("the template assigns more variables than there are values")
        expression, depth = self._command(()), self._depth
        while self._accept("sign", "|"):
            self._descend()
            expression = self._command((expression,))
        self._depth = depth
        if sign == ":=":
            self._variables += variables
        return Pipeline(expression, list(map(self._check_defined, variables)), sign == ":=")

    def _command(self, piped: Sequence[Expression]) -> Expression:
        word = self.next.text
        if self.next.kind == "word" and word not in _CONSTANTS and "." not in word:
            self._tokens.pop()
            arguments = [*self._operands(), *piped]
            self._check_call(word, len(arguments))
            return Call(word, arguments)
        first = self._operand()
        if isinstance(first, Fields) and first.names:
            return Fields(first.of, first.names, [*self._operands(), *piped])
        if piped:
            raise TemplateSyntaxError(f"{word!r} is not a function")
        return first

    def _operands(self) -> Iterator[Expression]:
        while self.next.kind != "end" and self.next not in (("sign", "|"), ("sign", ")")):
            yield self._operand()

    def _operand(self) -> Expression:
        if text := self._accept("number"):
            return Constant(int(text) if text.lstrip("+-").isdigit() else float(text))
        if text := self._accept("text"):
            return Constant(_unquoted(text))
        if text := self._accept("path"):
            variable, *names = text.removesuffix(".").split(".")
            return Fields(self._check_defined(variable) if variable else ".", names)
        if text := self._accept("word", *_CONSTANTS):
            return Constant(_CONSTANTS[text])
        if text := self._accept("word"):
            function, *names = text.split(".")
            self._check_call(function, 0)
            return Fields(Pipeline(Call(function, ())), names)
        if not self._accept("sign", "("):
            raise TemplateSyntaxError("a value is missing")
        self._descend()
        inner = self._pipeline()
        self._depth -= 1
        if not self._accept("sign", ")"):
            raise TemplateSyntaxError("a bracket is not closed")
        return Fields(inner, self._accept("chained").split(".")[1:])

    def _check_defined(self, variable: str) -> str:
        if variable not in self._variables:
            raise TemplateSyntaxError(
                f"{variable!r} is not defined; available variables: {', '.join(dict.fromkeys(self._variables))}"
            )
        return variable


def _unquoted(text: str) -> str:
    def unescaped(found: re.Match[str]) -> str:
        if found[1]:
            raise TemplateSyntaxError(f"{text} is not a valid string: write \\\\ for a backslash")
        return codecs.decode(found[0].encode(), "unicode_escape")

    return text[1:-1] if text.startswith("`") else _ESCAPE.sub(unescaped, text[1:-1])
