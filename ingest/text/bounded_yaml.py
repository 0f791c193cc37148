"""Parses untrusted YAML in bounded time and memory. The limits also apply to the size of the document with its aliases
expanded.

libyaml scans the text: PyYAML's own scanner takes a minute for a megabyte of small values. Nodes are composed in
Python, where they can be counted and other threads get the GIL.

libyaml's own composer cannot be bounded and holds the GIL.
"""

from typing import Final

import yaml
from yaml.composer import Composer
from yaml.cyaml import CParser
from yaml.resolver import BaseResolver

#: Limit for the keys, values, lists and mappings in a document, with aliases expanded.
MAX_NODES: Final = 50_000
#: Limit for the total length of all scalars, with aliases expanded.
MAX_CHARS: Final = 4 << 20
#: Limit for ``%TAG`` directives. libyaml compares each directive with all earlier ones, which takes quadratic time.
_MAX_TAG_DIRECTIVES: Final = 100


class YamlLimitError(ValueError):
    """A document exceeds a limit, or uses a feature that the caller does not allow."""


class BoundedComposer(Composer, CParser, BaseResolver):  # type: ignore[misc]
    """Composes one document with ``get_single_node``, which raises YamlLimitError and yaml.YAMLError.

    All scalars are left as strings, unless a subclass adds implicit resolvers. Subclasses set the limits.
    """

    max_depth: int
    allows_tags: bool

    def __init__(self, text: str, max_nodes: int = MAX_NODES) -> None:
        if text.count("%TAG") > _MAX_TAG_DIRECTIVES:
            raise YamlLimitError(f"more than {_MAX_TAG_DIRECTIVES} %TAG directives")
        # libyaml rejects the surrogates as it does any other invalid character.
        CParser.__init__(self, text.encode(errors="surrogatepass"))
        Composer.__init__(self)
        BaseResolver.__init__(self)
        self._max_nodes = max_nodes
        self._depth = self._nodes = self._chars = 0
        #: Node and character counts for each anchor whose node is complete.
        self._sizes: dict[str, tuple[int, int]] = {}

    def get_single_node(self) -> yaml.Node | None:
        """Return the root of the only document."""
        try:
            return super().get_single_node()
        except yaml.MarkedYAMLError as error:
            # libyaml scans ahead, and may reach its own limit before the composer sees the first level.
            if error.problem_mark is not None and error.problem == "exceeded maximum nesting depth":
                raise YamlLimitError(f"line {error.problem_mark.line + 1}: {self._too_deep}") from error
            raise

    @property
    def _too_deep(self) -> str:
        return f"values are nested too deeply, at most {self.max_depth} levels are allowed"

    def compose_node(self, parent: yaml.Node | None, index: object) -> yaml.Node:
        """Return the next node. The node and all its descendants count towards the limits."""
        event = self.peek_event()
        if isinstance(event, yaml.AliasEvent):
            node = super().compose_node(parent, index)
            if event.anchor not in self._sizes:
                raise _limit_error(event, "an alias refers to a value that contains it")
            self._count(event, *self._sizes[event.anchor])
            return node
        if event.tag and not self.allows_tags:
            raise _limit_error(event, "YAML tags are not supported; write plain values")
        if self._depth > self.max_depth:
            raise _limit_error(event, self._too_deep)
        # YAML allows an anchor to be defined again, but PyYAML does not.
        if self._sizes.pop(event.anchor, None):
            del self.anchors[event.anchor]
        nodes_before, chars_before = self._nodes, self._chars
        self._count(event, 1, len(event.value) if isinstance(event, yaml.ScalarEvent) else 0)
        self._depth += 1
        node = super().compose_node(parent, index)
        self._depth -= 1
        if event.anchor is not None:
            self._sizes[event.anchor] = (self._nodes - nodes_before, self._chars - chars_before)
        return node

    def _count(self, event: yaml.Event, nodes: int, chars: int) -> None:
        self._nodes += nodes
        self._chars += chars
        if self._nodes > self._max_nodes:
            raise _limit_error(event, f"more than {self._max_nodes} keys and values, counting each use of an alias")
        if self._chars > MAX_CHARS:
            raise _limit_error(event, f"more than {MAX_CHARS} characters, counting each use of an alias")


def _limit_error(event: yaml.Event, what: str) -> YamlLimitError:
    return YamlLimitError(f"line {event.start_mark.line + 1}: {what}")
