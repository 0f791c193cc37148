"""Parses and writes rule groups in the Prometheus rule file format. Errors give the line and column."""

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from hashlib import blake2b
from typing import Any, Final

import msgspec
import yaml

from ingest.alerting.rules.template_syntax import TemplateSyntaxError
from ingest.alerting.rules.templates import compile_template
from ingest.promql.formatting import duration_text
from ingest.promql.parser import parse
from ingest.promql.series import QueryError, QuerySyntaxError
from ingest.promql.syntax import reads_profiles
from ingest.scheduling.bounded_cache import bounded_cache
from ingest.text.bounded_yaml import MAX_NODES
from ingest.text.plain_yaml import NO_BREAK_HINT, NO_BREAK_SPACE, InvalidYamlError, compose
from ingest.text.regex import RegexBudget
from phlareweb.common.text.units import no_count, no_duration, parse_count, parse_duration

#: Sorted (name, value) pairs: labels or annotations.
Texts = tuple[tuple[str, str], ...]

DEFAULT_INTERVAL_MS: Final = 60_000
#: Default query offsets, which give data time to arrive. Prometheus and Alloy batch samples for five seconds. A profile
#: is sent when it ends, up to a minute after its timestamp.
METRICS_OFFSET_MS: Final = 10_000
PROFILES_OFFSET_MS: Final = 60_000
MAX_CHARS: Final = 1 << 20
MAX_RULES: Final = 200
_MAX_NAME: Final = 255
#: Maximum length of a label or annotation, because every alert stores a copy.
_MAX_TEXT: Final = 4096
#: Maximum total length of a group's templates, which are parsed when the group is loaded.
MAX_TEMPLATE_CHARS: Final = 200_000
_MIN_INTERVAL_MS: Final = 1_000
_MAX_SECONDS: Final = 366 * 86_400
_MAX_RESULTS: Final = 10**9 - 1

_FILE: Final = frozenset({"groups"})
#: Mimir's extra fields. Evaluations are always aligned here, and ``evaluation_delay`` is the old ``query_offset``.
_OF_MIMIR: Final = frozenset({"align_evaluation_time_on_interval", "evaluation_delay", "source_tenants"})
_GROUP: Final = frozenset({"name", "interval", "query_offset", "limit", "labels", "rules"}) | _OF_MIMIR
_OF_ALERTS: Final = frozenset({"for", "keep_firing_for", "annotations"})
_RULE: Final = frozenset({"alert", "record", "expr", "labels"}) | _OF_ALERTS
_NULL: Final = "tag:yaml.org,2002:null"
_LABEL: Final = re.compile(r"[a-zA-Z_][a-zA-Z0-9_]*")
_METRIC: Final = re.compile(r"[a-zA-Z_:][a-zA-Z0-9_:]*")


class InvalidRulesError(ValueError):
    """The rule file or group is invalid."""


class Rule(msgspec.Struct, frozen=True, omit_defaults=True):
    """An alerting or a recording rule."""

    name: str  #: alert name or recorded metric name
    expr: str
    is_alert: bool
    for_ms: int = 0
    keep_firing_ms: int = 0
    labels: Texts = ()
    annotations: Texts = ()


class Group(msgspec.Struct, frozen=True, omit_defaults=True):
    """Rules that are evaluated in order, at the same timestamps."""

    name: str
    rules: tuple[Rule, ...]
    interval_ms: int = 0  #: 0 = the default
    offset_ms: int | None = None  #: None = the default
    limit: int = 0  #: maximum alerts or series per rule; 0 = the server's limit
    labels: Texts = ()  #: added to every rule; the rule's own labels take precedence

    @property
    def every_ms(self) -> int:
        """The evaluation interval."""
        return self.interval_ms or DEFAULT_INTERVAL_MS

    @property
    def behind_ms(self) -> int:
        """The query offset: how far in the past the group's rules are evaluated."""
        if self.offset_ms is not None:
            return self.offset_ms
        return PROFILES_OFFSET_MS if any(_reads_profiles(rule.expr) for rule in self.rules) else METRICS_OFFSET_MS

    def labels_of(self, rule: Rule) -> Texts:
        """Return the labels that a rule adds."""
        return tuple(sorted({**dict(self.labels), **dict(rule.labels)}.items()))

    def rule_keys(self) -> list[str]:
        """Return a stable key for each rule. The key stays the same if the rule's expression or position in the group
        changes.
        """
        seen: Counter[str] = Counter()
        keys = []
        for rule in self.rules:
            key = msgspec.json.encode([rule.is_alert, rule.name, self.labels_of(rule)]).decode()
            keys.append(f"{key}{seen[key] or ''}")
            seen[key] += 1
        return keys


@bounded_cache(8 << 20)
def _reads_profiles(expr: str) -> bool:
    try:
        return reads_profiles(parse(expr))
    except QueryError:  # reported when the rule is evaluated
        return False


def parse_file(text: str) -> tuple[Group, ...]:
    """Return the groups of a rule file. Raises InvalidRulesError."""
    node = _compose_yaml(text, max_nodes=MAX_CHARS)  # only the operator loads files, and not in a web process
    return () if node is None else _file(node, None)


def parse_groups(text: str) -> tuple[Group, ...]:
    """Parse a single group, or a rule file with at least one group. Raises InvalidRulesError."""
    node = _compose_yaml(text)
    is_file = isinstance(node, yaml.MappingNode) and any(key.value == "groups" for key, _ in node.value)
    budget = RegexBudget()
    groups = () if node is None else _file(node, budget) if is_file else (_group(node, budget),)
    if not groups:
        raise InvalidRulesError("There is no rule group.")
    return groups


def _file(node: yaml.Node, budget: RegexBudget | None) -> tuple[Group, ...]:
    """Parse a file. Without a ``budget`` for the whole file, each expression has its own."""
    fields = _fields(node, _FILE, "a file of rules")
    groups = [_group(group, budget) for group in _items(fields.get("groups"), "groups")]
    for name, count in Counter(group.name for group in groups).items():
        if count > 1:
            raise InvalidRulesError(f"The group {name!r} occurs {count} times.")
    return tuple(groups)


def parse_group(text: str) -> Group:
    """Parse a single group, or a rule file with exactly one group. Raises InvalidRulesError."""
    group, *others = parse_groups(text)
    if others:
        raise InvalidRulesError(f"Expected one group, but the file has {1 + len(others)}.")
    return group


def _compose_yaml(text: str, max_nodes: int = MAX_NODES) -> yaml.Node | None:
    if len(text) > MAX_CHARS:
        raise InvalidRulesError(f"The rules have {len(text)} characters, at most {MAX_CHARS} are allowed.")
    try:
        return compose(text, max_nodes)
    except InvalidYamlError as error:
        raise InvalidRulesError(str(error)) from error


def _group(node: yaml.Node, budget: RegexBudget | None) -> Group:
    fields = _fields(node, _GROUP, "a group")
    rules = _items(fields.get("rules"), "rules")
    if len(rules) > MAX_RULES:
        raise _fault(fields["rules"], f"the group has {len(rules)} rules, at most {MAX_RULES} are allowed")
    if (chars := _template_chars(node)) > MAX_TEMPLATE_CHARS:
        raise _fault(node, f"the group has {chars} characters of templates, at most {MAX_TEMPLATE_CHARS} are allowed")
    if _items(fields.get("source_tenants"), "source_tenants"):
        raise _fault(fields["source_tenants"], "source_tenants is not supported: a rule can query only its own tenant")
    limit = _count(fields.get("limit"))
    interval_ms = _duration(fields.get("interval")) or 0
    if 0 < interval_ms < _MIN_INTERVAL_MS:
        raise _fault(fields["interval"], "interval must be at least one second")
    return Group(
        _name(fields, "name", node),
        tuple(_rule(rule, budget) for rule in rules),
        interval_ms,
        _duration(fields.get("query_offset", fields.get("evaluation_delay"))),
        limit,
        _texts(fields.get("labels")),
    )


def _template_chars(node: yaml.Node) -> int:
    chars, pending = 0, [node]  # not recursive, because aliases can nest values without limit
    while pending:
        node = pending.pop()
        if isinstance(node, yaml.ScalarNode):
            chars += len(node.value) if "{{" in node.value else 0
        else:
            pending += node.value if isinstance(node, yaml.SequenceNode) else (value for _, value in node.value)
    return chars


def _rule(node: yaml.Node, budget: RegexBudget | None) -> Rule:
    fields = _fields(node, _RULE, "a rule")
    if ("alert" in fields) == ("record" in fields):
        raise _fault(node, "a rule must have either the field alert or the field record")
    is_alert = "alert" in fields
    name = _name(fields, "alert" if is_alert else "record", node)
    if not is_alert:
        if not _METRIC.fullmatch(name):
            raise _fault(fields["record"], f"{name!r} is not a valid metric name")
        if others := sorted(key for key in _OF_ALERTS & fields.keys() if fields[key].value not in ("0s", [])):
            raise _fault(fields[others[0]], f"{others[0]} is only allowed in alerting rules")
    if "expr" not in fields:
        raise _fault(node, f"{name} has no expr")
    expr = _text(fields["expr"])  # not stripped, or sync tools would always see a difference and resend it
    try:
        parse(expr, budget)
    except QuerySyntaxError as error:
        raise _fault(fields["expr"], f"{name}: {' '.join(str(error).split())}") from error
    return Rule(
        name,
        expr,
        is_alert,
        _duration(fields.get("for")) or 0,
        _duration(fields.get("keep_firing_for")) or 0,
        _texts(fields.get("labels"), with_templates=is_alert),
        _texts(fields.get("annotations"), with_templates=True),
    )


def _fault(node: yaml.Node, what: str) -> InvalidRulesError:
    if isinstance(node, yaml.ScalarNode) and NO_BREAK_SPACE in node.value:
        what += f". The text has {NO_BREAK_HINT}"
    return InvalidRulesError(f"Line {node.start_mark.line + 1}, column {node.start_mark.column + 1}: {what}.")


def _fields(node: yaml.Node, known: Iterable[str], what: str) -> dict[str, yaml.Node]:
    """Return the non-null fields of a mapping, rejecting unknown and duplicate keys."""
    if not isinstance(node, yaml.MappingNode):
        raise _fault(node, f"{what} must be an object with {', '.join(sorted(known))}")
    nodes_by_name: dict[str, yaml.Node] = {}
    for key, value in node.value:
        name = _text(key)
        if name not in known:
            raise _fault(key, f"{name[:100]!r} is not a field of {what}; choose from {', '.join(sorted(known))}")
        if name in nodes_by_name:
            raise _fault(key, f"{name} occurs twice")
        if value.tag != _NULL:
            nodes_by_name[name] = value
    return nodes_by_name


def _items(node: yaml.Node | None, name: str) -> Sequence[yaml.Node]:
    if node is None:
        return ()
    if not isinstance(node, yaml.SequenceNode):
        raise _fault(node, f"{name} must be a list")
    items: Sequence[yaml.Node] = node.value
    return items


def _text(node: yaml.Node) -> str:
    if not isinstance(node, yaml.ScalarNode):
        raise _fault(node, "the value must be a string")
    text = str(node.value)
    if "\0" in text:
        raise _fault(node, "the text has characters that cannot be stored")
    return text


def _name(fields: dict[str, yaml.Node], key: str, node: yaml.Node) -> str:
    name = _text(fields[key]) if key in fields else ""
    if not 0 < len(name) <= _MAX_NAME:
        raise _fault(fields.get(key, node), f"{key} must be a name of at most {_MAX_NAME} characters")
    return name


def _count(node: yaml.Node | None) -> int:
    """Parse a count. Return 0 if the field is absent."""
    if node is None:
        return 0
    text = _text(node)
    count = parse_count(text)
    if count is None:
        raise _fault(node, no_count(text).rstrip("."))
    if not 0 <= count <= _MAX_RESULTS:
        raise _fault(node, f"{text[:40]} is not from 0 to {_MAX_RESULTS}")
    return count


def _duration(node: yaml.Node | None) -> int | None:
    """Parse a duration into milliseconds. Return None if the field is absent."""
    if node is None:
        return None
    text = _text(node)
    seconds = parse_duration(text, needs_unit=True)
    if seconds is None:
        raise _fault(node, no_duration(text).rstrip("."))
    if seconds > _MAX_SECONDS:
        raise _fault(node, f"{text[:40]} is longer than a year")
    return round(seconds * 1000)


def _texts(node: yaml.Node | None, with_templates: bool = False) -> Texts:
    if node is None:
        return ()
    if not isinstance(node, yaml.MappingNode):
        raise _fault(node, "the value must be a mapping of names to strings")
    texts = {}
    for key, value in node.value:
        name = _text(key)
        if not _LABEL.fullmatch(name) or name == "__name__":
            raise _fault(key, f"{name[:100]!r} is not a valid label or annotation name")
        texts[name] = "" if value.tag == _NULL else _text(value)
        if len(texts[name]) > _MAX_TEXT:
            raise _fault(value, f"{name} has more than {_MAX_TEXT} characters")
        if with_templates:
            try:
                compile_template(texts[name])
            except TemplateSyntaxError as error:
                raise _fault(value, f"{name}: {error}") from error
    return tuple(sorted(texts.items()))


# ------------------------------------------------------------------------------------------------------------ writing


def version_of(group: Group) -> str:
    """Return a digest of a group's name and definition, by which an editor finds out that the group has changed."""
    return blake2b(msgspec.json.encode(group), digest_size=8).hexdigest()


def group_document(group: Group) -> dict[str, Any]:
    """Return a group as a dictionary in the rule file format."""
    document: dict[str, Any] = {"name": group.name}
    if group.interval_ms:
        document["interval"] = duration_text(group.interval_ms)
    if group.offset_ms is not None:
        document["query_offset"] = duration_text(group.offset_ms)
    if group.limit:
        document["limit"] = group.limit
    if group.labels:
        document["labels"] = dict(group.labels)
    return {**document, "rules": [_rule_document(rule) for rule in group.rules]}


def _rule_document(rule: Rule) -> dict[str, Any]:
    document: dict[str, Any] = {"alert" if rule.is_alert else "record": rule.name, "expr": rule.expr}
    durations = {"for": rule.for_ms, "keep_firing_for": rule.keep_firing_ms}
    document |= {name: duration_text(value) for name, value in durations.items() if value}
    return document | {
        name: dict(texts) for name, texts in (("labels", rule.labels), ("annotations", rule.annotations)) if texts
    }


class _Dumper(yaml.CSafeDumper):  # type: ignore[misc]
    """Writes multi-line strings in literal block style."""


_Dumper.add_representer(
    str,
    lambda dumper, text: dumper.represent_scalar("tag:yaml.org,2002:str", text, style="|" if "\n" in text else None),
)


def yaml_text(document: Any) -> str:
    """Return groups as YAML."""
    text: str = yaml.dump(document, Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=1 << 20)
    return text
