"""Evaluates the rules of a group at the moments that are due, several of them at once after a pause."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from typing import Final

import msgspec
import numpy as np

from ingest.profiles.labels.selector import METRIC_NAME_LABEL
from ingest.promql.evaluate import Range, Value
from ingest.promql.series import STALE, Labels, QueryError, Series, Vector
from ingest.rules.alerts import Alert, AlertState, Found, ended, step
from ingest.rules.groups import Group, Rule, Texts
from ingest.rules.templates import Subject, expand, expand_pieces

#: How far back moments are made up for: ingesters take samples that are half an hour late, some of which is the offset.
CATCH_UP_MS: Final = 25 * 60_000
#: Metric that is 1 for each alert that is pending or fires.
ALERTS: Final = "ALERTS"
#: Most alerts of a rule, and most series: they are kept from moment to moment.
MAX_ALERTS: Final = 1_000
MAX_SERIES: Final = 10_000

#: Returns the result of an expression. Raises QueryError and NotNow.
Ask = Callable[[str, Range], Value]
#: Stores samples. Raises QueryError for what is refused for good, and NotNow.
Write = Callable[[Series], None]


class NotNow(Exception):
    """A needed service is away: the evaluation stays due."""


class RuleState(msgspec.Struct, frozen=True, omit_defaults=True):
    """State of a rule between two evaluations."""

    until_ms: int = 0  #: the last moment at which it was evaluated
    error: str = ""  #: why it has no result
    took_seconds: float = 0.0
    alerts: tuple[Alert, ...] = ()
    series: tuple[Texts, ...] = ()  #: those that it wrote at the last moment


#: By :meth:`ingest.rules.groups.Group.rule_keys`.
States = Mapping[str, RuleState]


def evaluate(group: Group, states: States, now_ms: int, ask: Ask, write: Write, seconds: Callable[[], float]) -> States:
    """Return the states after all moments that are due. Rules that fail keep their alerts.

    Once somebody is away the rules that follow wait as well, for they may need what this one writes.
    """
    last_ms = last_moment_ms(group, now_ms)
    after: dict[str, RuleState] = {}
    is_away = False
    for key, rule in zip(group.rule_keys(), group.rules, strict=True):
        after[key] = state = states.get(key, RuleState())
        when = due(state.until_ms, last_ms, group.every_ms)
        if when is None or is_away:
            continue
        started = seconds()
        try:
            state = _evaluated(group, rule, state, when, ask, write)
        except QueryError as error:
            state = msgspec.structs.replace(state, until_ms=last_ms, error=str(error))
        except NotNow as error:
            state = msgspec.structs.replace(state, error=str(error))
            is_away = True
        after[key] = msgspec.structs.replace(state, took_seconds=seconds() - started)
    for key in states.keys() - after.keys():
        if left := ended(states[key].alerts, last_ms):
            after[key] = RuleState(alerts=tuple(left))
    return after


def last_moment_ms(group: Group, now_ms: int) -> int:
    """Return the newest moment that is to be evaluated."""
    return (now_ms - group.behind_ms) // group.every_ms * group.every_ms


def due(until_ms: int, last_ms: int, every_ms: int) -> Range | None:
    """Return the moments after ``until_ms``; None without any. A rule that never ran has the last one alone."""
    if until_ms >= last_ms:
        return None
    earliest_ms = last_ms - CATCH_UP_MS // every_ms * every_ms
    first_ms = max((until_ms // every_ms + 1) * every_ms, earliest_ms) if until_ms else last_ms
    return Range(first_ms, last_ms, every_ms if first_ms < last_ms else 0)


def _evaluated(group: Group, rule: Rule, state: RuleState, when: Range, ask: Ask, write: Write) -> RuleState:
    value = _vector(ask(rule.expr, when))
    results, most = int(value.present.sum(axis=0).max(initial=0)), MAX_ALERTS if rule.is_alert else MAX_SERIES
    if results > min(group.limit or most, most):
        raise QueryError(f"the rule has {results} results, at most {min(group.limit or most, most)} are allowed")
    if rule.is_alert:
        active: dict[Labels, list[int]] = defaultdict(list)
        alerts = _alerts(group, rule, state, value, when, ask, active)
        return RuleState(when.end_ms, alerts=alerts, series=_shown(state.series, active, when, write))
    samples, series = recorded(rule.name, group.labels_of(rule), state.series, value, when)
    if len(samples.times_ms):
        write(samples)
    return RuleState(when.end_ms, series=series)


def _vector(value: Value) -> Vector:
    if isinstance(value, str):
        raise QueryError("the result of a rule cannot be a text")
    if isinstance(value, np.ndarray):
        return Vector([()], value[None, :], np.ones((1, len(value)), np.bool_))
    return value


def _subjects(vector: Vector, step: int, query: Callable[[str], Sequence[Subject]]) -> list[Subject]:
    """Return the results of a step."""
    rows = np.flatnonzero(vector.present[:, step]).tolist()
    return [Subject(dict(vector.labels[row]), float(vector.values[row, step]), query) for row in rows]


def _shown(
    before: tuple[Texts, ...], active: Mapping[Labels, Sequence[int]], when: Range, write: Write
) -> tuple[Texts, ...]:
    """Write the alerts of each step as series, as Prometheus does; no alert waits for that."""
    present = np.zeros((len(active), len(when.steps)), np.bool_)
    for row, steps in enumerate(active.values()):
        present[row, steps] = True
    samples, series = recorded(ALERTS, (), before, Vector(list(active), np.ones(present.shape), present), when)
    try:
        if len(samples.times_ms):
            write(samples)
    except (NotNow, QueryError):
        return before
    return series


def _alerts(
    group: Group,
    rule: Rule,
    state: RuleState,
    vector: Vector,
    when: Range,
    ask: Ask,
    active: Mapping[Labels, list[int]],
) -> tuple[Alert, ...]:
    """Return the alerts at the last moment; notes in ``active`` at which steps there were which."""
    added = group.labels_of(rule)
    known: Mapping[Texts, Alert] = {alert.labels: alert for alert in state.alerts}
    for number, moment_ms in enumerate(when.steps.tolist()):

        def query(expr: str, moment_ms: int = moment_ms) -> list[Subject]:
            try:
                return _subjects(_vector(ask(expr, Range(moment_ms, moment_ms))), 0, lambda _: ())
            except QueryError as error:  # an alert with half a text is better than none
                raise ValueError(str(error)) from error

        found: dict[Texts, Found] = {}
        for subject in _subjects(vector, number, query):
            own = {name: text for name, text in subject.labels.items() if name != METRIC_NAME_LABEL}
            own |= {name: expand(text, subject) for name, text in added}
            labels = tuple(sorted((name, text) for name, text in {**own, "alertname": rule.name}.items() if text))
            if labels in found:
                raise QueryError("two results have the same labels with those that the rule sets")
            texts = {name: expand_pieces(text, subject) for name, text in rule.annotations}
            annotations = {name: "".join(piece.text for piece in pieces) for name, pieces in texts.items()}
            told = next((name for name in ("summary", "description") if annotations.get(name)), "")
            found[labels] = Found(subject.value, tuple(annotations.items()), texts.get(told, ()))
        known = step(rule, known, found, moment_ms)
        for labels, alert in known.items():
            if alert.state is not AlertState.RESOLVED:
                active[tuple(sorted((*labels, ("alertstate", alert.state.value))))].append(number)
    return tuple(known.values())


def recorded(
    name: str, added: Texts, before: tuple[Texts, ...], vector: Vector, when: Range
) -> tuple[Series, tuple[Texts, ...]]:
    """Return the samples that a recording rule writes, and the series that it has at the last moment.

    A series of the moment ``before`` that ends has a sample that says so.
    """
    vector = vector.renamed(_named(labels, name, added) for labels in vector.labels)
    there = set(vector.labels)
    lost = [labels for labels in before if labels not in there]
    labels = [*vector.labels, *lost]
    steps = when.steps
    values = np.concatenate([vector.values, np.zeros((len(lost), len(steps)))])
    present = np.concatenate([vector.present, np.zeros((len(lost), len(steps)), np.bool_)])
    known = set(before)
    was_there = np.array([[one in known] for one in labels], np.bool_).reshape(-1, 1)
    is_over = ~present & np.concatenate([was_there, present[:, :-1]], axis=1)
    values[is_over] = STALE.view(np.float64)
    is_told = present | is_over
    times_ms = np.broadcast_to(steps, is_told.shape)[is_told]
    offsets = np.concatenate(([0], np.cumsum(is_told.sum(axis=1))))
    series = tuple(labels[row] for row in np.flatnonzero(present[:, -1]).tolist())
    return Series(labels, offsets, times_ms, values[is_told], vector.histograms_at(is_told)), series


def _named(labels: Labels, name: str, added: Texts) -> Labels:
    found = {**dict(labels), **dict(added), METRIC_NAME_LABEL: name}
    return tuple(sorted((label, text) for label, text in found.items() if text))
