"""Parses relabelling rules from a YAML or JSON list of Prometheus ``relabel_config`` objects.

Every error message names the invalid rule.
"""

import re
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

from ingest.profiles.labels.relabel import DefaultRulesPosition, RelabelAction, RelabelRule, Rules, rules_in_order
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason, Rejection
from ingest.text.plain_yaml import InvalidYamlError, load
from phlareweb.common.text.units import no_count, parse_count

MAX_TEXT_CHARS = 1 << 16
MAX_RULES = 100
MAX_SOURCE_LABELS = 64

#: Longest separator, name or replacement.
_MAX_PART_CHARS = 1024
#: ``hashmod`` uses 64 bits of the MD5 hash.
_MAX_MODULUS = (1 << 64) - 1

_KEYS = frozenset({"action", "source_labels", "separator", "regex", "target_label", "replacement", "modulus"})
_LABEL = re.compile(r"[a-zA-Z_][a-zA-Z0-9_.]*")
#: The possessive ``++`` prevents exponential backtracking between a reference and the text after it.
_LABEL_TEMPLATE = re.compile(r"(?:[a-zA-Z_]|\$(?:\{\w+\}|\w++))(?:[a-zA-Z0-9_.]|\$(?:\{\w+\}|\w++))*")

_NEEDS_TARGET = frozenset(
    {
        RelabelAction.REPLACE,
        RelabelAction.HASHMOD,
        RelabelAction.LOWERCASE,
        RelabelAction.UPPERCASE,
        RelabelAction.KEEP_EQUAL,
        RelabelAction.DROP_EQUAL,
    }
)
#: The keys that these actions allow besides ``action``. Other actions allow all keys.
_ONLY_KEYS = {
    RelabelAction.LABELDROP: frozenset({"regex"}),
    RelabelAction.LABELKEEP: frozenset({"regex"}),
    RelabelAction.KEEP_EQUAL: frozenset({"source_labels", "target_label"}),
    RelabelAction.DROP_EQUAL: frozenset({"source_labels", "target_label"}),
}
_SAMPLE_TYPE_ACTIONS = frozenset({RelabelAction.KEEP, RelabelAction.DROP})


@dataclass(frozen=True, slots=True)
class Relabeling:
    """The effective relabelling rules of one tenant."""

    rules: Rules  #: for series labels, including the default rules
    sample_types: Rules


def relabeling_of(limits: Limits) -> Relabeling | Rejection:
    """Return the parsed rules in a tenant's limits. The result is cached.

    Rules are validated when they are saved. If stored rules are nevertheless invalid, the tenant's profiles are
    rejected, so that the server never stores data that the rules were meant to drop.
    """
    return _relabeling(
        limits.ingestion_relabeling_rules,
        limits.ingestion_relabeling_default_rules_position,
        limits.sample_type_relabeling_rules,
    )


@lru_cache(maxsize=256)
def _relabeling(own_text: str, position: str, sample_types_text: str) -> Relabeling | Rejection:
    parsed_position = parse_position(position)
    own, sample_types = parse_rules(own_text), parse_sample_type_rules(sample_types_text)
    if isinstance(parsed_position, Rejection):
        return _unreadable(parsed_position)
    if isinstance(own, Rejection):
        return _unreadable(own)
    if isinstance(sample_types, Rejection):
        return _unreadable(sample_types)
    return Relabeling(rules_in_order(own, parsed_position), sample_types)


def parse_rules(text: str) -> Rules | Rejection:
    """Parse a list of rules. Empty text gives no rules."""
    found = _entries(text)
    if isinstance(found, str):
        return _bad_request(found)
    rules: list[RelabelRule] = []
    for number, entry in enumerate(found, 1):
        rule = _rule(entry)
        if isinstance(rule, str):
            return _bad_request(f"Rule {number}: {rule}")
        rules.append(rule)
    return tuple(rules)


def parse_sample_type_rules(text: str) -> Rules | Rejection:
    """Parse sample type rules, whose action must be ``keep`` or ``drop``."""
    rules = parse_rules(text)
    if isinstance(rules, Rejection):
        return rules
    for number, rule in enumerate(rules, 1):
        if rule.action not in _SAMPLE_TYPE_ACTIONS:
            return _bad_request(
                f"Rule {number}: the action of a rule for sample types must be keep or drop, not {rule.action}."
            )
    return rules


def parse_position(text: str) -> DefaultRulesPosition | Rejection:
    """Parse the position of the default rules."""
    try:
        return DefaultRulesPosition(text)
    except ValueError:
        return _bad_request(
            f"{text[:100]!r} is not a valid position for the default rules; choose from "
            f"{', '.join(DefaultRulesPosition)}."
        )


def _entries(text: str) -> list[Any] | str:
    if len(text) > MAX_TEXT_CHARS:
        return f"The rules have {len(text)} characters, at most {MAX_TEXT_CHARS} are allowed."
    try:
        found = load(text)
    except InvalidYamlError as error:
        return str(error)
    if found is None:
        return []
    if not isinstance(found, list):
        return "The rules must be a list of objects such as {action: drop, regex: ...}."
    if len(found) > MAX_RULES:
        return f"There are {len(found)} rules, at most {MAX_RULES} are allowed."
    return found


def _rule(entry: Any) -> RelabelRule | str:
    if not isinstance(entry, dict):
        return "a rule must be an object with keys such as action and regex."
    unknown = sorted(str(key) for key in entry if key not in _KEYS)
    if unknown:
        return f"{unknown[0][:100]!r} is not a key of a rule; choose from {', '.join(sorted(_KEYS))}."
    try:
        action = RelabelAction(str(entry.get("action", RelabelAction.REPLACE.value)).lower())
    except ValueError:
        return f"{str(entry['action'])[:100]!r} is not an action; choose from {', '.join(RelabelAction)}."
    allowed = _ONLY_KEYS.get(action, _KEYS)
    for key in entry:
        if key != "action" and key not in allowed:
            return f"{action} takes no {key}, only {' and '.join(sorted(allowed))}."
    values = _values(entry)
    if isinstance(values, str):
        return values
    try:
        rule = RelabelRule(action=action, **values)
    except ValueError as error:
        return f"{error}."
    return _incomplete(rule) or rule


def _values(entry: dict[str, Any]) -> dict[str, Any] | str:
    """Return the fields of a rule other than its action, or an error message."""
    values: dict[str, Any] = {}
    for key in ("separator", "regex", "target_label", "replacement"):
        if key in entry:
            value = entry[key]
            if isinstance(value, bool) or not isinstance(value, str | int | float):
                return f"{key} must be a string."
            values[key] = str(value)
            if key != "regex" and len(values[key]) > _MAX_PART_CHARS:
                return f"{key} has more than {_MAX_PART_CHARS} characters."
    names = entry.get("source_labels", [])
    if not isinstance(names, list) or not all(isinstance(name, str) and _is_label(name) for name in names):
        return "source_labels must be a list of label names."
    if len(names) > MAX_SOURCE_LABELS:
        return f"the rule has {len(names)} source labels, at most {MAX_SOURCE_LABELS} are allowed."
    values["source_labels"] = tuple(names)
    written = str(entry.get("modulus", 0))
    modulus = parse_count(written)
    if modulus is None:
        return f"modulus: {no_count(written)}"
    if not 0 <= modulus <= _MAX_MODULUS:
        return "modulus must be a positive number."
    values["modulus"] = modulus
    return values


def _incomplete(rule: RelabelRule) -> str:
    """Return an error message if a field that the action needs is missing or invalid, else an empty string."""
    if rule.action in _NEEDS_TARGET and not rule.target_label:
        return f"{rule.action} needs a target_label."
    if rule.action is RelabelAction.REPLACE and not _LABEL_TEMPLATE.fullmatch(rule.target_label):
        return f"{rule.target_label[:100]!r} is not a valid label name."
    if rule.target_label and rule.action is not RelabelAction.REPLACE and not _is_label(rule.target_label):
        return f"{rule.target_label[:100]!r} is not a valid label name."
    if rule.action is RelabelAction.LABELMAP and not _LABEL_TEMPLATE.fullmatch(rule.replacement):
        return f"{rule.replacement[:100]!r} does not produce a valid label name."
    if rule.action is RelabelAction.HASHMOD and not rule.modulus:
        return "hashmod needs a modulus above 0."
    return ""


def _is_label(name: str) -> bool:
    return len(name) <= _MAX_PART_CHARS and _LABEL.fullmatch(name) is not None


def _unreadable(why: Rejection) -> Rejection:
    return Rejection(Reason.INTERNAL, f"the relabelling rules of the tenant cannot be read: {why.message}")


def _bad_request(message: str) -> Rejection:
    return Rejection(Reason.BAD_REQUEST, message)
