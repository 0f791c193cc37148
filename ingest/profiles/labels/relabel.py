"""Relabelling: an ordered list of rules that rewrite the labels of a series or drop it.

The rules are those of Prometheus (``relabel_config``): ``replace``, ``keep``, ``drop``, ``keepequal``, ``dropequal``,
``hashmod``, ``labelmap``, ``labeldrop``, ``labelkeep``, ``lowercase`` and ``uppercase``. A rule operates on the values
of its source labels, joined by its separator. A missing label counts as empty, and a label that becomes empty is
removed. Regular expressions are RE2 and fully anchored, and a dot also matches a newline. In a replacement, ``$1``,
``${1}`` and ``${name}`` refer to groups and ``$$`` is a dollar sign.

Rules come from the operator, but labels are untrusted. Values that rules produce are truncated to
:data:`MAX_VALUE_CHARS`, far above the label limits, and RE2 matches in linear time.

Relabelling runs before validation, so rules can repair labels; only repeated names, more than 256 labels or values over
64 KiB are rejected earlier. If the rules cannot be read, pushes get 503, since a rule might drop them.
"""

import hashlib
import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any

from ingest.text.regex import RegexBudget, compile_regex

#: Duplicated from :mod:`ingest.profiles.stacks.columns`, which would import numpy in every process that reads settings.
Labels = tuple[tuple[str, str], ...]

#: Maximum length of a value that a rule produces.
MAX_VALUE_CHARS = 1 << 16
MAX_REGEX_CHARS = 4096

DEFAULT_SEPARATOR = ";"
DEFAULT_REGEX = "(.*)"
DEFAULT_REPLACEMENT = "$1"

#: Matches the literal prefix of a regular expression.
_PLAIN = re.compile(r"[^\\.+*?()\[\]{}^$|]*")
_REFERENCE = re.compile(r"\$(?:(\$)|\{(\w+)\}|(\w+))")


class RelabelAction(StrEnum):
    REPLACE = "replace"
    KEEP = "keep"
    DROP = "drop"
    KEEP_EQUAL = "keepequal"
    DROP_EQUAL = "dropequal"
    HASHMOD = "hashmod"
    LABELMAP = "labelmap"
    LABELDROP = "labeldrop"
    LABELKEEP = "labelkeep"
    LOWERCASE = "lowercase"
    UPPERCASE = "uppercase"


class DefaultRulesPosition(StrEnum):
    """Where the default relabelling rules run relative to the tenant's own rules."""

    FIRST = "first"
    LAST = "last"
    DISABLED = "disabled"


def _compile_pattern(text: str) -> Any:
    """Compile a regular expression. Raises ``ValueError`` if it is invalid or too long."""
    if len(text) > MAX_REGEX_CHARS:
        raise ValueError(f"regular expression has {len(text)} characters, at most {MAX_REGEX_CHARS} are allowed")
    RegexBudget().charge(text)
    return compile_regex(text, dot_matches_newline=True)


def _prefix(regex: str) -> str:
    """Return a literal prefix that every match must start with. Checking the prefix excludes most series without
    calling RE2.
    """
    if "|" in regex or "(?" in regex:
        return ""
    found = _PLAIN.match(regex)
    prefix = found.group() if found is not None else ""
    return prefix[:-1] if regex[len(prefix) : len(prefix) + 1] in ("*", "?", "{") else prefix


def _template(text: str, names: dict[str, int]) -> tuple[str | int, ...]:
    """Split a replacement into literal strings and group numbers. Unknown groups expand to nothing."""
    parts: list[str | int] = []
    end = 0
    for found in _REFERENCE.finditer(text):
        parts.append(text[end : found.start()])
        dollar, braced, plain = found.groups()
        name = braced or plain
        if dollar:
            parts.append("$")
        elif name.isdecimal() and len(name) < 4:
            parts.append(int(name))
        elif name in names:
            parts.append(names[name])
        end = found.end()
    parts.append(text[end:])
    return tuple(part for part in parts if part != "")


@dataclass(frozen=True, slots=True)
class RelabelRule:
    """A relabelling rule. Raises ``ValueError`` if the regular expression is invalid."""

    action: RelabelAction = RelabelAction.REPLACE
    source_labels: tuple[str, ...] = ()
    separator: str = DEFAULT_SEPARATOR
    regex: str = DEFAULT_REGEX
    target_label: str = ""
    replacement: str = DEFAULT_REPLACEMENT
    modulus: int = 0
    _pattern: Any = field(init=False, repr=False, compare=False)
    _prefix: str = field(init=False, repr=False, compare=False)  #: literal prefix of every match
    _target: tuple[str | int, ...] = field(init=False, repr=False, compare=False)
    _value: tuple[str | int, ...] = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        pattern = _compile_pattern(self.regex)
        object.__setattr__(self, "_pattern", pattern)
        object.__setattr__(self, "_prefix", _prefix(self.regex))
        object.__setattr__(self, "_target", _template(self.target_label, pattern.groupindex))
        object.__setattr__(self, "_value", _template(self.replacement, pattern.groupindex))

    def apply(self, labels: dict[str, str]) -> bool:
        """Modify the labels in place. Return False if the series is dropped."""
        if self.action is RelabelAction.REPLACE:
            found = self._match(self._source_value(labels))
            if found is not None and (name := _expand_template(self._target, found)):
                _set(labels, name, _expand_template(self._value, found))
            return True
        match self.action:
            case RelabelAction.LABELMAP:
                self._map_names(labels)
            case RelabelAction.LABELDROP | RelabelAction.LABELKEEP:
                drops = self.action is RelabelAction.LABELDROP
                for name in [name for name in labels if (self._match(name) is not None) is drops]:
                    del labels[name]
            case _:
                return self._apply_to_value(labels)
        return True

    def _apply_to_value(self, labels: dict[str, str]) -> bool:
        value = self._source_value(labels)
        match self.action:
            case RelabelAction.KEEP:
                return self._match(value) is not None
            case RelabelAction.DROP:
                return self._match(value) is None
            case RelabelAction.KEEP_EQUAL:
                return labels.get(self.target_label, "") == value
            case RelabelAction.DROP_EQUAL:
                return labels.get(self.target_label, "") != value
            case RelabelAction.LOWERCASE:
                _set(labels, self.target_label, value.lower())
            case RelabelAction.UPPERCASE:
                _set(labels, self.target_label, value.upper())
            case RelabelAction.HASHMOD:
                # Use the last 8 bytes of the MD5 hash, like Prometheus, so that existing shard assignments stay the
                # same.
                digest = hashlib.md5(value.encode(), usedforsecurity=False).digest()
                _set(labels, self.target_label, str(int.from_bytes(digest[8:], "big") % self.modulus))
        return True

    def _source_value(self, labels: dict[str, str]) -> str:
        return self.separator.join([labels.get(name, "") for name in self.source_labels])

    def _match(self, text: str) -> Any:
        return self._pattern.fullmatch(text) if text.startswith(self._prefix) else None

    def _map_names(self, labels: dict[str, str]) -> None:
        for name, value in list(labels.items()):
            found = self._match(name)
            if found is not None and (mapped := _expand_template(self._value, found)):
                _set(labels, mapped, value)


Rules = tuple[RelabelRule, ...]

#: Rules that apply to every tenant unless disabled. The first three rules rename profiles from Go's delta profiler to
#: their standard names and set ``__delta__``. The last rule comes from Pyroscope, and affects only clients that set
#: ``__type__`` themselves, because the server adds that label later, when it splits a profile by sample type.
DEFAULT_RULES: Rules = (
    RelabelRule(
        source_labels=("__name__",), regex="godeltaprof_.+", target_label="__name_replaced__", replacement="$0"
    ),
    RelabelRule(source_labels=("__name__",), regex="godeltaprof_.+", target_label="__delta__", replacement="false"),
    RelabelRule(source_labels=("__name__",), regex="godeltaprof_(.+)", target_label="__name__"),
    RelabelRule(
        source_labels=("__name__", "__type__"),
        regex="wall;cpu",
        target_label="__name__",
        replacement="process_cpu",
    ),
)


@dataclass(frozen=True, slots=True)
class RelabelStep:
    """The labels of a series after one relabelling rule has been applied."""

    rule: RelabelRule
    labels: Labels | None  #: None if the rule dropped the series, which makes this the last step
    is_changed: bool


def rules_in_order(own: Rules, position: DefaultRulesPosition) -> Rules:
    """Combine a tenant's rules with the default rules according to ``position``."""
    match position:
        case DefaultRulesPosition.FIRST:
            return DEFAULT_RULES + own
        case DefaultRulesPosition.LAST:
            return own + DEFAULT_RULES
    return own


def relabel(rules: Sequence[RelabelRule], labels: Labels) -> Labels | None:
    """Apply all rules to a series' labels, which must be valid UTF-8. Return None if a rule drops the series."""
    current = dict(labels)
    for rule in rules:
        if not rule.apply(current):
            return None
    return tuple(sorted(current.items()))


def explain(rules: Sequence[RelabelRule], labels: Labels) -> tuple[RelabelStep, ...]:
    """Return the effect of each rule on a series, for debugging rules."""
    steps: list[RelabelStep] = []
    current = dict(labels)
    for rule in rules:
        before = dict(current)
        if not rule.apply(current):
            return (*steps, RelabelStep(rule, None, is_changed=True))
        steps.append(RelabelStep(rule, tuple(sorted(current.items())), is_changed=current != before))
    return tuple(steps)


def _expand_template(template: tuple[str | int, ...], found: Any) -> str:
    """Expand a template, but stop after MAX_VALUE_CHARS characters, because it can repeat a long group many times."""
    text, groups = "", found.re.groups
    for part in template:
        if len(text) >= MAX_VALUE_CHARS:
            break
        if isinstance(part, str):
            text += part
        elif part <= groups:
            text += found.group(part) or ""
    return text


def _set(labels: dict[str, str], name: str, value: str) -> None:
    if value:
        labels[name] = value[:MAX_VALUE_CHARS]
    else:
        labels.pop(name, None)
