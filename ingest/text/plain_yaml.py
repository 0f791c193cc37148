"""Parses rule files in YAML or JSON. Unquoted scalars are left as strings, and aliases are not allowed."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import yaml
from yaml.constructor import SafeConstructor

from ingest.text.bounded_yaml import MAX_NODES, BoundedComposer, YamlLimitError


class InvalidYamlError(ValueError):
    """The text cannot be parsed; the message says why."""


class _RuleComposer(BoundedComposer):
    """A YAML composer whose only implicit type is null.

    Values such as ``1.10``, ``0123``, ``no`` and ``12:30:15`` remain strings, as in Prometheus rule files.
    """

    #: Deep enough for the nesting of file, groups, rules and labels. The spare levels let the caller report a misplaced
    #: value.
    max_depth = 10
    allows_aliases = False
    allows_tags = True
    yaml_implicit_resolvers = {
        first: [(tag, pattern) for tag, pattern in resolvers if tag == "tag:yaml.org,2002:null"]
        for first, resolvers in yaml.SafeLoader.yaml_implicit_resolvers.items()
    }


def load(text: str) -> Any:
    """Return the value of a document; None if it is empty. Raises InvalidYamlError."""
    node = compose(text)
    with _explained():
        return None if node is None else SafeConstructor().construct_document(node)


def compose(text: str, max_nodes: int = MAX_NODES) -> yaml.Node | None:
    """Return a document as nodes, which have line numbers; None if it is empty. Raises InvalidYamlError."""
    with _explained():
        return _RuleComposer(text, max_nodes).get_single_node()


@contextmanager
def _explained() -> Iterator[None]:
    try:
        yield
    except YamlLimitError as error:
        raise InvalidYamlError(f"The rules are rejected: {error}.") from error
    except (yaml.YAMLError, ValueError, LookupError, AttributeError) as error:  # tag constructors raise these
        raise InvalidYamlError(f"The rules are neither YAML nor JSON: {' '.join(str(error).split())[:300]}.") from error
