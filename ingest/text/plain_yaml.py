"""Parses rule files in YAML or JSON. Unquoted scalars are left as strings, and aliases and merge keys are resolved."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import yaml
from yaml.composer import ComposerError
from yaml.constructor import SafeConstructor

from ingest.text.bounded_yaml import MAX_NODES, BoundedComposer, YamlLimitError

NO_BREAK_SPACE = "\N{NO-BREAK SPACE}"
NO_BREAK_HINT = "a no-break space (U+00A0); replace it with a space"
#: What text picks up in an editor, a chat or a web page. Each can cause a syntax error in its own or in a later line.
_STRAY = (
    (re.compile(r"^ *```"), "a Markdown fence (```); remove it"),
    (re.compile(r"^[ -]*\t"), "a tab; indent with spaces"),
    (re.compile(rf"^[ -]*(?:\w+:)?{NO_BREAK_SPACE}"), NO_BREAK_HINT),
)
_STRAY_LINES = 3


class InvalidYamlError(ValueError):
    """The text cannot be parsed; the message says why."""


class _RuleComposer(BoundedComposer):
    """A YAML composer whose only implicit type is null.

    Values such as ``1.10``, ``0123``, ``no`` and ``12:30:15`` remain strings, as in Prometheus rule files.
    """

    #: Deep enough for the nesting of file, groups, rules and labels. The spare levels let the caller report a misplaced
    #: value.
    max_depth = 10
    allows_tags = True
    yaml_implicit_resolvers = {
        first: [(tag, pattern) for tag, pattern in resolvers if tag == "tag:yaml.org,2002:null"]
        for first, resolvers in yaml.SafeLoader.yaml_implicit_resolvers.items()
    }

    def compose_mapping_node(self, anchor: str | None) -> yaml.MappingNode:
        """Return the next mapping with its merge keys resolved. Own keys take precedence, then earlier sources."""
        node = super().compose_mapping_node(anchor)
        merges = [value for key, value in node.value if _is_merge(key)]
        if not merges:
            return node
        node.value = [(key, value) for key, value in node.value if not _is_merge(key)]
        names = {_name(key) for key, _ in node.value}
        for merge in merges:
            for source in merge.value if isinstance(merge, yaml.SequenceNode) else (merge,):
                if not isinstance(source, yaml.MappingNode):
                    raise ComposerError(None, None, "<< needs a mapping or a list of mappings", merge.start_mark)
                node.value += [(key, value) for key, value in source.value if _name(key) not in names]
                names.update(_name(key) for key, _ in source.value)
        return node


def _is_merge(key: yaml.Node) -> bool:
    return bool(key.value == "<<" and not key.style)


def _name(key: yaml.Node) -> object:
    return key.value if isinstance(key, yaml.ScalarNode) else key


def load(text: str) -> Any:
    """Return the value of a document; None if it is empty. Raises InvalidYamlError."""
    node = compose(text)
    with _translate_errors(text):
        return None if node is None else SafeConstructor().construct_document(node)


def compose(text: str, max_nodes: int = MAX_NODES) -> yaml.Node | None:
    """Return a document as nodes, which have line numbers; None if it is empty. Raises InvalidYamlError."""
    with _translate_errors(text):
        return _RuleComposer(text, max_nodes).get_single_node()


@contextmanager
def _translate_errors(text: str) -> Iterator[None]:
    try:
        yield
    except YamlLimitError as error:
        raise InvalidYamlError(f"The rules are rejected: {error}.") from error
    except (yaml.YAMLError, ValueError, LookupError, AttributeError) as error:  # tag constructors raise these
        problem = " ".join(str(error).split())[:300]
        raise InvalidYamlError(f"The rules are neither YAML nor JSON: {problem}.{_stray(text, error)}") from error


def _stray(text: str, error: Exception) -> str:
    """Return a sentence about a stray character in the line of a syntax error or the lines just above, or ""."""
    mark = getattr(error, "problem_mark", None)
    if mark is None or text.lstrip().startswith(("{", "[")):  # JSON may be indented with tabs
        return ""
    lines = text.removeprefix("\ufeff").split("\n")[: mark.line + 1]
    for above, line in enumerate(reversed(lines[-_STRAY_LINES:])):
        for pattern, hint in _STRAY:
            if pattern.match(line):
                return f" Line {len(lines) - above} has {hint}."
    return ""
