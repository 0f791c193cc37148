"""Evaluates a rule group at every timestamp that is due. After downtime, several timestamps are evaluated at once.

Rules on metrics have a shorter delay. With Mimir's uniform minute, metric alerts would trail Prometheus by more than an
interval. One query evaluates all missed timestamps, from raw profiles where roll-ups are too late.
"""

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import cache
from typing import Final, NamedTuple

import msgspec
import numpy as np

from ingest.alerting.rules.alerts import Alert, AlertState, resolve_all, step, with_name
from ingest.alerting.rules.groups import Group, Rule, Texts
from ingest.alerting.rules.hanging_calls import MEASURE_LABEL, handler_key, hanging_expression
from ingest.alerting.rules.templates import Subject, expand, expand_pieces
from ingest.profiles.labels.selector import METRIC_NAME_LABEL
from ingest.promql.evaluate import Range, Value
from ingest.promql.parser import parse
from ingest.promql.series import STALE, Labels, QueryError, Series, Vector
from ingest.promql.syntax import metric_name, selectors
from ingest.scheduling.bounded_cache import bounded_cache

#: How far back missed evaluations are repeated. Ingesters accept samples up to 30 minutes old, and the query offset
#: uses up part of those 30 minutes.
CATCH_UP_MS: Final = 25 * 60_000
#: Metric with the value 1 for each pending or firing alert.
ALERTS: Final = "ALERTS"
#: Limits per rule, because alerts and series are stored between evaluations.
MAX_ALERTS: Final = 1_000
MAX_SERIES: Final = 10_000
#: Buffered samples are written once there are this many.
_WRITTEN_AT_ONCE: Final = 20_000
_NO_SAMPLES: Final = Series([], np.zeros(1, np.int64), np.zeros(0, np.int64), np.zeros(0))

#: Evaluates an expression. Raises QueryError and RetryLaterError.
RunQuery = Callable[[str, Range], Value]
#: Stores the samples of several rules. Raises QueryError on permanent rejection, and RetryLaterError.
Write = Callable[[Sequence[Series]], None]


class RetryLaterError(Exception):
    """A required service is unavailable. The evaluation remains due."""


class RuleState(msgspec.Struct, frozen=True, omit_defaults=True):
    """State of a rule between two evaluations."""

    until_ms: int = 0  #: timestamp of the last evaluation
    error: str = ""  #: why the last evaluation failed, or empty
    took_seconds: float = 0.0
    alerts: tuple[Alert, ...] = ()
    series: tuple[Texts, ...] = ()  #: the series written by the last evaluation


#: Rule states, keyed by :meth:`ingest.alerting.rules.groups.Group.rule_keys`.
States = Mapping[str, RuleState]


class _Result(NamedTuple):
    """The result of a rule whose samples have not been written yet."""

    key: str
    rule: Rule
    before: RuleState
    samples: Series

    @property
    def metric(self) -> str:
        """The metric name of the samples."""
        return ALERTS if self.rule.is_alert else self.rule.name


def evaluate(
    group: Group,
    states: States,
    now_ms: int,
    run_query: RunQuery,
    write: Write,
    seconds: Callable[[], float],
    site: str = "",
) -> States:
    """Evaluate all due timestamps and return the new rule states. If a rule fails, its alerts are unchanged.

    The samples that rules produce are buffered. The buffer is written before a rule that may read those samples is
    evaluated, and again after the last rule. If a rule fails because a service is unavailable, the remaining rules are
    postponed too, because they may depend on its output. ``site`` is the external URL, which templates can use.
    """
    last_ms = last_evaluation_ms(group, now_ms)
    keys = group.rule_keys()
    removed = {key: states[key] for key in states.keys() - keys}
    # Before the other rules, which may read the series that end.
    retired = {key: _retire_rule(state, last_ms, group.every_ms, write) for key, state in removed.items()}
    after: dict[str, RuleState] = {}
    waiting: list[_Result] = []
    is_unavailable = False
    for key, rule in zip(keys, group.rules, strict=True):
        after[key] = before = states.get(key) or RuleState(
            _replaced_until_ms(rule, removed), alerts=_continued_alerts(rule, removed)
        )
        when = due(before.until_ms, last_ms, group.every_ms)
        if when is not None and not is_unavailable and _reads_buffered_samples(rule, waiting):
            is_unavailable, waiting = not _write_results(waiting, write, after), []
        if when is None or is_unavailable:
            continue
        started = seconds()
        try:
            state, samples = _evaluate_rule(group, rule, before, when, run_query, site)
            waiting += [_Result(key, rule, before, samples)] if len(samples.times_ms) else []
        except QueryError as error:
            state = msgspec.structs.replace(before, until_ms=last_ms, error=str(error))
        except RetryLaterError as error:
            state = msgspec.structs.replace(before, error=str(error))
            is_unavailable = True
        after[key] = msgspec.structs.replace(state, took_seconds=seconds() - started)
    _write_results(waiting, write, after)
    # Notifications are sent in this order, and the last about an edited rule must be that of its new version.
    return {key: state for key, state in retired.items() if state.alerts or state.series} | after


def _retire_rule(state: RuleState, last_ms: int, every_ms: int, write: Write) -> RuleState:
    """Resolve the alerts of a removed rule, and end its series once its next evaluation is due.

    The staleness markers precede that evaluation by a millisecond, because another rule may continue the same series.
    """
    series = state.series
    if series and (when := due(state.until_ms, last_ms, every_ms)) is not None:
        times_ms, values = np.full(len(series), when.start_ms - 1), np.full(len(series), STALE).view(np.float64)
        with suppress(RetryLaterError):
            with suppress(QueryError):  # rejected markers are dropped; the series then end with PromQL's lookback
                write([Series(list(series), np.arange(len(series) + 1), times_ms, values)])
            series = ()
    return RuleState(state.until_ms if series else 0, alerts=tuple(resolve_all(state.alerts, last_ms)), series=series)


def _replaced_until_ms(rule: Rule, removed: States) -> int:
    """Return the last evaluation time of the removed rules with the name of ``rule``, or 0.

    A relabelled rule continues from there, so that its old and new series never have the same timestamp.
    """
    name = ("alertname" if rule.is_alert else METRIC_NAME_LABEL, rule.name)
    return max((state.until_ms for state in removed.values() if state.series and name in state.series[0]), default=0)


def _continued_alerts(rule: Rule, removed: States) -> tuple[Alert, ...]:
    """Return the active alerts of the removed rules as pending alerts of ``rule``, if the alert form wrote that.

    The form puts the threshold into the name, so an edit replaces the rule. If the condition still holds, the alert
    must fire again at once. Otherwise its receivers would take it as resolved until the rule's ``for`` has passed.
    """
    if MEASURE_LABEL not in dict(rule.labels):
        return ()
    renamed = {
        with_name(alert.labels, rule.name): alert
        for state in removed.values()
        for alert in state.alerts
        if alert.state is not AlertState.RESOLVED and set(rule.labels) <= set(alert.labels)
    }
    return tuple(
        Alert(labels, (), alert.value, alert.active_ms, former_names=_names_of(alert))
        for labels, alert in renamed.items()
    )


def _names_of(alert: Alert) -> tuple[str, ...]:
    return tuple(dict.fromkeys((*alert.former_names, dict(alert.labels)["alertname"])))


@bounded_cache(16 << 20)
def _metrics_read(rule: Rule) -> frozenset[str]:
    """Return the names of the metrics that a rule reads. An empty name means any metric."""
    has_template_queries = any("query" in text for _, text in (*rule.labels, *rule.annotations))
    try:
        return frozenset([""] if has_template_queries else map(metric_name, selectors(parse(rule.expr))))
    except QueryError:  # reported when the rule is evaluated
        return frozenset()


def _reads_buffered_samples(rule: Rule, waiting: Sequence[_Result]) -> bool:
    """Return whether the buffered samples must be written before this rule is evaluated."""
    if not waiting:
        return False
    read = _metrics_read(rule)
    is_full = sum(len(result.samples.times_ms) for result in waiting) >= _WRITTEN_AT_ONCE
    return is_full or "" in read or any(result.metric in read for result in waiting)


def _write_results(results: Sequence[_Result], write: Write, after: dict[str, RuleState]) -> bool:
    """Write the rules' samples, and roll back the states of rules whose write failed.

    Returns whether evaluation may continue. A failed write of the ``ALERTS`` series never delays an alert.
    """
    try:
        if results:
            write([result.samples for result in results])
    except (RetryLaterError, QueryError) as error:
        is_rejected = isinstance(error, QueryError)
        if is_rejected and len(results) > 1:  # retry one by one to find the rejected rule
            each = [_write_results([result], write, after) for result in results]
            return all(each)
        for key, rule, before, _ in results:
            if rule.is_alert:
                after[key] = msgspec.structs.replace(after[key], series=before.series)
            else:
                until_ms = after[key].until_ms if is_rejected else before.until_ms
                after[key] = msgspec.structs.replace(before, until_ms=until_ms, error=str(error))
        return is_rejected or all(result.rule.is_alert for result in results)
    return True


def lag_ms(group: Group, states: States, now_ms: int) -> int | None:
    """Return how long the group's most overdue rule has been due, or None before the first evaluation."""
    done = [state.until_ms for key in group.rule_keys() if (state := states.get(key)) and state.until_ms]
    return max(0, now_ms - min(done) - group.every_ms - group.behind_ms) if done else None


def last_evaluation_ms(group: Group, now_ms: int) -> int:
    """Return the latest evaluation timestamp that is due."""
    return (now_ms - group.behind_ms) // group.every_ms * group.every_ms


def due(until_ms: int, last_ms: int, every_ms: int) -> Range | None:
    """Return the evaluation timestamps after ``until_ms`` that are due, or None if no evaluation is due.

    A rule that has never been evaluated gets only the latest timestamp.
    """
    if until_ms >= last_ms:
        return None
    earliest_ms = last_ms - CATCH_UP_MS // every_ms * every_ms
    first_ms = max((until_ms // every_ms + 1) * every_ms, earliest_ms) if until_ms else last_ms
    return Range(first_ms, last_ms, every_ms if first_ms < last_ms else 0)


def _evaluate_rule(
    group: Group, rule: Rule, state: RuleState, when: Range, run_query: RunQuery, site: str
) -> tuple[RuleState, Series]:
    """Evaluate a rule, and return its new state and its samples. Save the state only after the samples have been
    written.
    """
    value = _vector(run_query(rule.expr, when))
    if not (value.present.any() or state.alerts or state.series):  # the common case
        return RuleState(when.end_ms), _NO_SAMPLES
    results, most = int(value.present.sum(axis=0).max(initial=0)), MAX_ALERTS if rule.is_alert else MAX_SERIES
    if results > min(group.limit or most, most):
        raise QueryError(f"the rule has {results} results, at most {min(group.limit or most, most)} are allowed")
    if not rule.is_alert:
        samples, series = recording_samples(rule.name, group.labels_of(rule), state.series, value, when)
        return RuleState(when.end_ms, series=series), samples
    active: dict[Labels, list[int]] = defaultdict(list)
    alerts = _alerts(group, rule, state, value, when, run_query, site, active)
    samples, series = _alerts_series(state.series, active, when)
    return RuleState(when.end_ms, alerts=alerts, series=series), samples


def _vector(value: Value) -> Vector:
    if isinstance(value, str):
        raise QueryError("the result of a rule cannot be a string")
    if isinstance(value, np.ndarray):
        return Vector([()], value[None, :], np.ones((1, len(value)), np.bool_))
    return value


def _subjects(vector: Vector, step: int, around: Subject) -> list[Subject]:
    """Return the template data for each series at one step.

    The labels and the value come from the series. All other fields are copied from the :class:`Subject` in ``around``.
    """
    rows = np.flatnonzero(vector.present[:, step]).tolist()
    return [
        Subject(dict(vector.labels[row]), float(vector.values[row, step]), around.query, around.moment_ms, around.site)
        for row in rows
    ]


def _template_context(time_ms: int, run_query: RunQuery, site: str) -> Subject:
    """Return the context that all templates share at one evaluation time. Queries made by templates are memoized."""

    @cache
    def query(expr: str) -> list[Subject]:
        try:
            return _subjects(_vector(run_query(expr, Range(time_ms, time_ms))), 0, Subject({}, 0.0))
        except QueryError as error:  # fail only the template, not the alert
            raise ValueError(str(error)) from error

    return Subject({}, 0.0, query, time_ms, site)


def _alerts_series(
    before: tuple[Texts, ...], active: Mapping[Labels, Sequence[int]], when: Range
) -> tuple[Series, tuple[Texts, ...]]:
    """Return the ``ALERTS`` series for the active alerts, as Prometheus writes them; see :func:`recording_samples`."""
    present = np.zeros((len(active), len(when.steps)), np.bool_)
    for row, steps in enumerate(active.values()):
        present[row, steps] = True
    return recording_samples(ALERTS, (), before, Vector(list(active), np.ones(present.shape), present), when)


def _alerts(
    group: Group,
    rule: Rule,
    state: RuleState,
    vector: Vector,
    when: Range,
    run_query: RunQuery,
    site: str,
    active: Mapping[Labels, list[int]],
) -> tuple[Alert, ...]:
    """Return the alerts after the last step, and record in ``active`` the steps at which each alert was active."""
    added = group.labels_of(rule)
    known: Mapping[Texts, Alert] = {alert.labels: alert for alert in state.alerts}
    latest: dict[Texts, Subject] = {}
    hanging = cache(lambda: _vector(run_query(hanging_expression(rule), when)))
    for number, time_ms in enumerate(when.steps.tolist()):
        subjects: dict[Texts, Subject] = {}
        for subject in _subjects(vector, number, _template_context(time_ms, run_query, site)):
            own = {name: text for name, text in subject.labels.items() if name != METRIC_NAME_LABEL}
            own |= {name: expand(text, subject) for name, text in added}
            labels = tuple(sorted((name, text) for name, text in {**own, "alertname": rule.name}.items() if text))
            if labels in subjects:
                raise QueryError("two results have the same labels after the rule's labels are applied")
            subjects[labels] = subject
        latest |= subjects
        values = {labels: subject.value for labels, subject in subjects.items()}
        ending = [
            alert for alert in known.values() if alert.state is not AlertState.RESOLVED and alert.labels not in values
        ]
        if ending and hanging_expression(rule):
            held = {handler_key(subject.labels) for subject in _subjects(hanging(), number, Subject({}, 0.0))}
            values |= {alert.labels: alert.value for alert in ending if handler_key(dict(alert.labels)) in held}
        known = step(rule, known, values, time_ms)
        for labels, alert in known.items():
            if alert.state is not AlertState.RESOLVED:
                active[tuple(sorted((*labels, ("alertstate", alert.state.value))))].append(number)
    # Expand annotations only for the last step. The annotations of catch-up steps are never shown, and expanding them
    # may run queries.
    return tuple(
        _annotated(alert, rule, latest[alert.labels]) if alert.labels in latest else alert for alert in known.values()
    )


def _annotated(alert: Alert, rule: Rule, subject: Subject) -> Alert:
    texts = {name: expand_pieces(text, subject) for name, text in rule.annotations}
    annotations = {name: "".join(piece.text for piece in pieces) for name, pieces in texts.items()}
    summary_name = next((name for name in ("summary", "description") if annotations.get(name)), "")
    return msgspec.structs.replace(alert, annotations=tuple(annotations.items()), summary=texts.get(summary_name, ()))


def recording_samples(
    name: str, added: Texts, before: tuple[Texts, ...], vector: Vector, when: Range
) -> tuple[Series, tuple[Texts, ...]]:
    """Return the samples that a recording rule writes, and the series that are present at the last step.

    ``before`` lists the series of the previous evaluation. A series that disappears gets a staleness marker.
    """
    vector = vector.renamed(_recorded_labels(labels, name, added) for labels in vector.labels)
    there = set(vector.labels)
    lost = [labels for labels in before if labels not in there]
    labels = [*vector.labels, *lost]
    steps = when.steps
    values = np.concatenate([vector.values, np.zeros((len(lost), len(steps)))])
    present = np.concatenate([vector.present, np.zeros((len(lost), len(steps)), np.bool_)])
    known = set(before)
    was_there = np.array([[label_set in known] for label_set in labels], np.bool_).reshape(-1, 1)
    is_over = ~present & np.concatenate([was_there, present[:, :-1]], axis=1)
    values[is_over] = STALE.view(np.float64)
    is_written = present | is_over
    times_ms = np.broadcast_to(steps, is_written.shape)[is_written]
    offsets = np.concatenate(([0], np.cumsum(is_written.sum(axis=1))))
    series = tuple(labels[row] for row in np.flatnonzero(present[:, -1]).tolist())
    return Series(labels, offsets, times_ms, values[is_written], vector.histograms_at(is_written)), series


def _recorded_labels(labels: Labels, name: str, added: Texts) -> Labels:
    found = {**dict(labels), **dict(added), METRIC_NAME_LABEL: name}
    return tuple(sorted((label, text) for label, text in found.items() if text))
