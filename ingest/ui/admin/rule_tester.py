"""The relabelling rule tester, which shows the effect of each rule on a series that the user enters."""

from dataclasses import dataclass
from typing import Any

from django import forms
from django.core.exceptions import ValidationError
from unfold.widgets import UnfoldAdminSelectWidget, UnfoldAdminTextareaWidget, UnfoldAdminTextInputWidget

from ingest.profiles.labels.relabel import (
    DEFAULT_RULES,
    DefaultRulesPosition,
    Labels,
    RelabelRule,
    RelabelStep,
    Rules,
    explain,
    relabel,
    rules_in_order,
)
from ingest.profiles.labels.relabel_text import MAX_TEXT_CHARS, parse_rules, parse_sample_type_rules
from ingest.profiles.labels.selector import parse_selector
from ingest.profiles.reasons import Rejection

MAX_LABELS = 100
EXAMPLE = "__name__=process_cpu\nservice_name=checkout\nregion=eu-west"


@dataclass(frozen=True, slots=True)
class FormattedStep:
    """One rule and its effect."""

    number: int
    rule: str
    is_default: bool  #: one of the server's default rules
    is_changed: bool
    before: Labels
    after: Labels | None  #: labels after the rule; None if the rule dropped the series

    @property
    def changes(self) -> list[str]:
        """Return the changed labels, formatted."""
        if self.after is None:
            return ["dropped"]
        before, after = dict(self.before), dict(self.after)
        gone = [f"removed {name}={before[name]}" for name in sorted(before.keys() - after.keys())]
        new = [f"added {name}={after[name]}" for name in sorted(after.keys() - before.keys())]
        other = [
            f"changed {name} from {before[name]} to {after[name]}"
            for name in sorted(before.keys() & after.keys())
            if before[name] != after[name]
        ]
        return gone + other + new


@dataclass(frozen=True, slots=True)
class RuleTestResult:
    """The effect of all rules on the series."""

    steps: tuple[FormattedStep, ...]
    labels: Labels | None  #: resulting labels; None if the rules dropped the series
    sample_type: str
    keeps_sample_type: bool


class RuleTestForm(forms.Form):
    """The series, sample type and rules to test."""

    labels = forms.CharField(
        label="Series labels",
        help_text=(
            "Series labels and sample labels. Write one name=value per line, or a series such as "
            'process_cpu{service_name="checkout"}.'
        ),
        initial=EXAMPLE,
        max_length=MAX_TEXT_CHARS,
        widget=UnfoldAdminTextareaWidget(attrs={"rows": 5, "spellcheck": "false"}),
    )
    rules = forms.CharField(
        label="Rules",
        required=False,
        strip=False,
        max_length=MAX_TEXT_CHARS,
        help_text="YAML or JSON list of Prometheus relabel_config entries.",
        widget=UnfoldAdminTextareaWidget(attrs={"rows": 10, "spellcheck": "false"}),
    )
    position = forms.ChoiceField(
        label="Position of the server's default rules",
        choices=[(position.value, position.value) for position in DefaultRulesPosition],
        widget=UnfoldAdminSelectWidget,
    )
    sample_type = forms.CharField(
        label="Sample type",
        initial="cpu/nanoseconds",
        max_length=200,
        help_text="Type and unit, for example cpu/nanoseconds.",
        widget=UnfoldAdminTextInputWidget,
    )
    sample_type_rules = forms.CharField(
        label="Sample type rules",
        required=False,
        strip=False,
        max_length=MAX_TEXT_CHARS,
        help_text=(
            "Rules whose action is 'keep' or 'drop'. They match the original labels (before relabelling), plus "
            "__type__ and __unit__."
        ),
        widget=UnfoldAdminTextareaWidget(attrs={"rows": 4, "spellcheck": "false"}),
    )

    def clean_labels(self) -> Labels:
        """Return the labels, sorted by name."""
        text = self.cleaned_data["labels"].strip()
        found = _series(text) if text.endswith("}") else self._lines(text)
        if len(found) > MAX_LABELS:
            raise ValidationError(f"Too many labels: {len(found)}, the limit is {MAX_LABELS}.")
        return tuple(sorted(found.items()))

    def _lines(self, text: str) -> dict[str, str]:
        found: dict[str, str] = {}
        for number, line in enumerate(text.splitlines(), 1):
            name, separator, value = line.strip().partition("=")
            if not line.strip():
                continue
            if not separator or not name.strip():
                raise ValidationError(f"Line {number} does not have the form name=value.")
            found[name.strip()] = value.strip().strip('"')
        return found

    def clean_rules(self) -> Rules:
        """Return the rules."""
        return _parse_rules(parse_rules(self.cleaned_data["rules"]))

    def clean_sample_type_rules(self) -> Rules:
        """Return the rules for sample types."""
        return _parse_rules(parse_sample_type_rules(self.cleaned_data["sample_type_rules"]))


def run_rules(form: RuleTestForm) -> RuleTestResult:
    """Apply the rules of a validated form to its series."""
    data: dict[str, Any] = form.cleaned_data
    rules = rules_in_order(data["rules"], DefaultRulesPosition(data["position"]))
    are_defaults_first = data["position"] == DefaultRulesPosition.FIRST
    steps: list[FormattedStep] = []
    labels: Labels = data["labels"]
    for number, step in enumerate(explain(rules, labels), 1):
        is_default = _is_default(number, len(rules), len(data["rules"]), are_defaults_first)
        steps.append(FormattedStep(number, _rule_text(step), is_default, step.is_changed, labels, step.labels))
        labels = step.labels if step.labels is not None else ()
    after = relabel(rules, data["labels"])
    kind, _, unit = data["sample_type"].partition("/")
    # As in ingest.profiles.prepare, sample type rules run first and see the original labels.
    typed = tuple({**dict(data["labels"]), "__type__": kind, "__unit__": unit}.items())
    is_retained = relabel(data["sample_type_rules"], typed) is not None
    return RuleTestResult(tuple(steps), after, data["sample_type"], is_retained)


def _is_default(number: int, rules: int, own: int, are_defaults_first: bool) -> bool:
    if rules == own:
        return False
    return number <= len(DEFAULT_RULES) if are_defaults_first else number > own


def _rule_text(step: RelabelStep) -> str:
    rule, plain = step.rule, RelabelRule()
    parts = [f"action: {rule.action.value}"]
    for name in ("source_labels", "separator", "regex", "target_label", "replacement", "modulus"):
        value = getattr(rule, name)
        if value != getattr(plain, name):
            parts.append(f"{name}: {'[' + ', '.join(value) + ']' if isinstance(value, tuple) else value}")
    return ", ".join(parts)


def _series(text: str) -> dict[str, str]:
    """Parse a series in selector syntax into labels. A metric name or profile type may precede the braces."""
    matchers = parse_selector(text)
    if isinstance(matchers, Rejection):
        raise ValidationError(matchers.message)
    other = next((matcher for matcher in matchers if matcher.op != "="), None)
    if other is not None:
        raise ValidationError(f"{other.name}{other.op} can match several series. Use = for each label.")
    labels = {matcher.name: matcher.value for matcher in matchers}
    if "__name__" in labels:
        labels["__name__"] = labels["__name__"].partition(":")[0]
    return labels


def _parse_rules(found: Rules | Rejection) -> Rules:
    if isinstance(found, Rejection):
        raise ValidationError(found.message)
    return found
