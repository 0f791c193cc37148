"""Evaluates the rules of a group at the moments that are due, several of them at once after a pause."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from functools import cache, lru_cache
from typing import Final, NamedTuple

import msgspec
import numpy as np

from ingest.profiles.labels.selector import METRIC_NAME_LABEL
from ingest.promql.evaluate import Range, Value
from ingest.promql.series import STALE, Labels, QueryError, Series, Vector
from ingest.promql.syntax import metric_name, parse, selectors
from ingest.rules.alerts import Alert, AlertState, ended, step
from ingest.rules.groups import Group, Rule, Texts
from ingest.rules.templates import Subject, expand, expand_pieces

#: How far back moments are made up for: ingesters take samples that are half an hour late, some of which is the offset.
CATCH_UP_MS: Final = 25 * 60_000
#: Metric that is 1 for each alert that is pending or fires.
ALERTS: Final = "ALERTS"
#: Most alerts of a rule, and most series: they are kept from moment to moment.
MAX_ALERTS: Final = 1_000
MAX_SERIES: Final = 10_000
#: Samples of rules that wait to be written together.
_WRITTEN_AT_ONCE: Final = 20_000
_NO_SAMPLES: Final = Series([], np.zeros(1, np.int64), np.zeros(0, np.int64), np.zeros(0))

#: Returns the result of an expression. Raises QueryError and RetryLaterError.
Ask = Callable[[str, Range], Value]
#: Stores the samples of several rules. Raises QueryError for what is refused for good, and RetryLaterError.
Write = Callable[[Sequence[Series]], None]


class RetryLaterError(Exception):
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


class _Result(NamedTuple):
    """A rule whose samples are not written yet."""

    key: str
    rule: Rule
    before: RuleState
    samples: Series

    @property
    def metric(self) -> str:
        """The name of the samples."""
        return ALERTS if self.rule.is_alert else self.rule.name


def evaluate(
    group: Group, states: States, now_ms: int, ask: Ask, write: Write, seconds: Callable[[], float], site: str = ""
) -> States:
    """Return the states after all moments that are due. Rules that fail keep their alerts.

    Samples are written together, once a rule may read them and at the end. Once somebody is away the rules that follow
    wait as well, for they may need what this one writes. ``site`` is the address of the pages, for templates.
    """
    last_ms = last_evaluation_ms(group, now_ms)
    after: dict[str, RuleState] = {}
    waiting: list[_Result] = []
    is_away = False
    for key, rule in zip(group.rule_keys(), group.rules, strict=True):
        after[key] = before = states.get(key, RuleState())
        when = due(before.until_ms, last_ms, group.every_ms)
        if when is not None and not is_away and _needs(rule, waiting):
            is_away, waiting = not _written(waiting, write, after), []
        if when is None or is_away:
            continue
        started = seconds()
        try:
            state, samples = _evaluated(group, rule, before, when, ask, site)
            waiting += [_Result(key, rule, before, samples)] if len(samples.times_ms) else []
        except QueryError as error:
            state = msgspec.structs.replace(before, until_ms=last_ms, error=str(error))
        except RetryLaterError as error:
            state = msgspec.structs.replace(before, error=str(error))
            is_away = True
        after[key] = msgspec.structs.replace(state, took_seconds=seconds() - started)
    _written(waiting, write, after)
    for key in states.keys() - after.keys():
        if left := ended(states[key].alerts, last_ms):
            after[key] = RuleState(alerts=tuple(left))
    return after


@lru_cache(maxsize=10_000)
def _metrics_read(rule: Rule) -> frozenset[str]:
    """Return the names of the metrics that a rule reads; the empty one stands for any."""
    asks_in_texts = any("query" in text for _, text in (*rule.labels, *rule.annotations))
    return frozenset([""] if asks_in_texts else map(metric_name, selectors(parse(rule.expr))))


def _needs(rule: Rule, waiting: Sequence[_Result]) -> bool:
    """Return whether samples have to be written before a rule is evaluated."""
    if not waiting:
        return False
    read = _metrics_read(rule)
    is_full = sum(len(one.samples.times_ms) for one in waiting) >= _WRITTEN_AT_ONCE
    return is_full or "" in read or any(one.metric in read for one in waiting)


def _written(results: Sequence[_Result], write: Write, after: dict[str, RuleState]) -> bool:
    """Write the samples of rules, and set back the states of those that failed. Return whether the next may follow.

    No alert waits for its series.
    """
    try:
        if results:
            write([one.samples for one in results])
    except (RetryLaterError, QueryError) as error:
        is_refused = isinstance(error, QueryError)
        if is_refused and len(results) > 1:  # whose samples these are is not said
            each = [_written([one], write, after) for one in results]
            return all(each)
        for key, rule, before, _ in results:
            if rule.is_alert:
                after[key] = msgspec.structs.replace(after[key], series=before.series)
            else:
                until_ms = after[key].until_ms if is_refused else before.until_ms
                after[key] = msgspec.structs.replace(before, until_ms=until_ms, error=str(error))
        return is_refused or all(one.rule.is_alert for one in results)
    return True


def lag_ms(group: Group, states: States, now_ms: int) -> int | None:
    """Return for how long a rule of the group has been due; None before the first evaluation."""
    done = [state.until_ms for key in group.rule_keys() if (state := states.get(key)) and state.until_ms]
    return max(0, now_ms - min(done) - group.every_ms - group.behind_ms) if done else None


def last_evaluation_ms(group: Group, now_ms: int) -> int:
    """Return the newest moment that is to be evaluated."""
    return (now_ms - group.behind_ms) // group.every_ms * group.every_ms


def due(until_ms: int, last_ms: int, every_ms: int) -> Range | None:
    """Return the moments after ``until_ms``; None without any. A rule that never ran has the last one alone."""
    if until_ms >= last_ms:
        return None
    earliest_ms = last_ms - CATCH_UP_MS // every_ms * every_ms
    first_ms = max((until_ms // every_ms + 1) * every_ms, earliest_ms) if until_ms else last_ms
    return Range(first_ms, last_ms, every_ms if first_ms < last_ms else 0)


def _evaluated(
    group: Group, rule: Rule, state: RuleState, when: Range, ask: Ask, site: str
) -> tuple[RuleState, Series]:
    """Return the state of a rule once the samples are written, and these."""
    value = _vector(ask(rule.expr, when))
    if not (value.present.any() or state.alerts or state.series):  # as with most rules at most times
        return RuleState(when.end_ms), _NO_SAMPLES
    results, most = int(value.present.sum(axis=0).max(initial=0)), MAX_ALERTS if rule.is_alert else MAX_SERIES
    if results > min(group.limit or most, most):
        raise QueryError(f"the rule has {results} results, at most {min(group.limit or most, most)} are allowed")
    if not rule.is_alert:
        samples, series = recorded(rule.name, group.labels_of(rule), state.series, value, when)
        return RuleState(when.end_ms, series=series), samples
    active: dict[Labels, list[int]] = defaultdict(list)
    alerts = _alerts(group, rule, state, value, when, ask, site, active)
    samples, series = _shown(state.series, active, when)
    return RuleState(when.end_ms, alerts=alerts, series=series), samples


def _vector(value: Value) -> Vector:
    if isinstance(value, str):
        raise QueryError("the result of a rule cannot be a string")
    if isinstance(value, np.ndarray):
        return Vector([()], value[None, :], np.ones((1, len(value)), np.bool_))
    return value


def _subjects(vector: Vector, step: int, around: Subject) -> list[Subject]:
    """Return the results of a step, each with what ``around`` has besides labels and value."""
    rows = np.flatnonzero(vector.present[:, step]).tolist()
    return [
        Subject(dict(vector.labels[row]), float(vector.values[row, step]), around.query, around.moment_ms, around.site)
        for row in rows
    ]


def _moment(moment_ms: int, ask: Ask, site: str) -> Subject:
    """Return what all templates of a moment have in common. They may ask the same, which is asked once."""

    @cache
    def query(expr: str) -> list[Subject]:
        try:
            return _subjects(_vector(ask(expr, Range(moment_ms, moment_ms))), 0, Subject({}, 0.0))
        except QueryError as error:  # an alert with half a text is better than none
            raise ValueError(str(error)) from error

    return Subject({}, 0.0, query, moment_ms, site)


def _shown(
    before: tuple[Texts, ...], active: Mapping[Labels, Sequence[int]], when: Range
) -> tuple[Series, tuple[Texts, ...]]:
    """Return the alerts of each step as series, as Prometheus writes them; see :func:`recorded`."""
    present = np.zeros((len(active), len(when.steps)), np.bool_)
    for row, steps in enumerate(active.values()):
        present[row, steps] = True
    return recorded(ALERTS, (), before, Vector(list(active), np.ones(present.shape), present), when)


def _alerts(
    group: Group,
    rule: Rule,
    state: RuleState,
    vector: Vector,
    when: Range,
    ask: Ask,
    site: str,
    active: Mapping[Labels, list[int]],
) -> tuple[Alert, ...]:
    """Return the alerts at the last moment; notes in ``active`` at which steps there were which."""
    added = group.labels_of(rule)
    known: Mapping[Texts, Alert] = {alert.labels: alert for alert in state.alerts}
    latest: dict[Texts, Subject] = {}
    for number, moment_ms in enumerate(when.steps.tolist()):
        found: dict[Texts, Subject] = {}
        for subject in _subjects(vector, number, _moment(moment_ms, ask, site)):
            own = {name: text for name, text in subject.labels.items() if name != METRIC_NAME_LABEL}
            own |= {name: expand(text, subject) for name, text in added}
            labels = tuple(sorted((name, text) for name, text in {**own, "alertname": rule.name}.items() if text))
            if labels in found:
                raise QueryError("two results have the same labels after the rule's labels are applied")
            found[labels] = subject
        latest |= found
        known = step(rule, known, {labels: one.value for labels, one in found.items()}, moment_ms)
        for labels, alert in known.items():
            if alert.state is not AlertState.RESOLVED:
                active[tuple(sorted((*labels, ("alertstate", alert.state.value))))].append(number)
    # Nobody reads the texts of moments that are made up for, and they may have queries.
    return tuple(_annotated(one, rule, latest[one.labels]) if one.labels in latest else one for one in known.values())


def _annotated(alert: Alert, rule: Rule, subject: Subject) -> Alert:
    texts = {name: expand_pieces(text, subject) for name, text in rule.annotations}
    annotations = {name: "".join(piece.text for piece in pieces) for name, pieces in texts.items()}
    told = next((name for name in ("summary", "description") if annotations.get(name)), "")
    return msgspec.structs.replace(alert, annotations=tuple(annotations.items()), summary=texts.get(told, ()))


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
