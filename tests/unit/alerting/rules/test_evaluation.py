"""Rule evaluation over explicit samples: firing, catch-up, recorded samples and notifications."""

from collections.abc import Sequence
from dataclasses import dataclass, field

import msgspec
import numpy as np
import pytest

from ingest.alerting.rules.alerts import Alert
from ingest.alerting.rules.evaluation import CATCH_UP_MS, RetryLaterError, RuleState, States, Write, evaluate, lag_ms
from ingest.alerting.rules.groups import parse_group
from ingest.alerting.rules.notifier import AlertOrigin, firing_alerts
from ingest.alerting.rules.payloads import for_alertmanager, for_webhook
from ingest.alerting.rules.silences import Silence, matchers_of
from ingest.promql.evaluate import Evaluator, Range, Value
from ingest.promql.parser import parse
from ingest.promql.series import STALE, QueryError, Series

MINUTE_MS = 60_000
START_MS = 1_800_000_000_000
ALERT = """
name: g
query_offset: 0s
rules:
  - {alert: Busy, expr: load > 2, %s labels: {severity: high}, annotations: {summary: "{{$labels.job}}: {{$value}}"}}
"""


@dataclass
class Scene:
    """A metric with a sample a minute, NaN where there is none, and a group of rules over it."""

    rules: str
    loads: Sequence[float]
    states: States = field(default_factory=dict)
    trouble: Exception | None = None
    written: list[Series] = field(default_factory=list)

    def select(self, alternatives: object, start_ms: int, end_ms: int) -> Series:
        times = START_MS + MINUTE_MS * np.arange(len(self.loads))
        values = np.array(self.loads, np.float64)
        values[np.isnan(values)] = STALE.view(np.float64)
        remaining = (times > start_ms) & (times <= end_ms)
        labels = (("__name__", "load"), ("job", "shop"))
        return Series([labels], np.array([0, remaining.sum()]), times[remaining], values[remaining])

    def ask(self, expr: str, when: Range) -> Value:
        if self.trouble is not None:
            raise self.trouble
        return Evaluator(self, when).evaluate(parse(expr))

    def at(self, minute: float) -> list[Alert]:
        """Evaluate at a given minute; the state goes through its stored encoding."""
        group = parse_group(self.rules)
        now_ms = START_MS + round(minute * MINUTE_MS)
        found = evaluate(group, self.states, now_ms, self.ask, self.written.extend, lambda: 0.0)
        self.states = msgspec.msgpack.decode(msgspec.msgpack.encode(found), type=dict[str, RuleState])
        return [alert for state in self.states.values() for alert in state.alerts]

    def story(self, *minutes: float) -> list[str]:
        return ["".join(alert.state[0] for alert in self.at(minute)) for minute in minutes]


def test_alert_fires_after_its_for_duration_and_resolves_when_the_condition_clears() -> None:
    scene = Scene(ALERT % "for: 2m,", [1, 3, 4, 5, 1, 1])
    assert scene.story(0, 1, 2, 3, 4, 5) == ["", "p", "p", "f", "r", "r"]
    (alert,) = scene.at(5)
    assert alert.labels == (("alertname", "Busy"), ("job", "shop"), ("severity", "high"))
    assert (alert.active_ms, alert.fired_ms, alert.resolved_ms) == tuple(START_MS + n * MINUTE_MS for n in (1, 3, 4))
    assert alert.annotations == (("summary", "shop: 5"),)
    assert scene.story(19, 20) == ["r", ""]


def test_alerts_are_series_until_they_are_resolved() -> None:
    scene = Scene(ALERT % "for: 2m,", [1, 3, 4, 5, 1, 1])
    for minute in (0, 4, 5):
        scene.at(minute)
    (written,) = scene.written
    minutes = ((written.times_ms - START_MS) // MINUTE_MS).tolist()
    states = [dict(labels)["alertstate"] for labels in written.labels]
    second = written.offsets[1]
    assert dict(zip(states, (minutes[:second], minutes[second:]), strict=True)) == {
        "pending": [1, 2, 3],
        "firing": [3, 4],
    }
    assert (written.values.view(np.uint64) == STALE).tolist() == [False, False, True, False, True]
    assert dict(written.labels[0])["__name__"] == "ALERTS"


def test_pending_alert_may_clear_and_firing_alert_may_keep_firing() -> None:
    assert Scene(ALERT % "for: 2m,", [3, 3, 1, 3]).story(0, 1, 2, 3) == ["p", "p", "", "p"]
    assert Scene(ALERT % "keep_firing_for: 2m,", [3, 1, 3, 1, 1, 1]).story(0, 1, 2, 3, 4, 5) == [*"fffffr"]


def test_missed_evaluations_are_caught_up_in_order_within_a_limit() -> None:
    loads = [1, 3, 3, 3, 1, 3]
    scene = Scene(ALERT % "for: 2m,", loads)
    assert scene.story(0, 4) == ["", "r"]
    assert [alert.fired_ms for alert in scene.at(4)] == [START_MS + 3 * MINUTE_MS]
    late = Scene(ALERT % "for: 2m,", [*loads, *[1] * 60])
    assert late.story(0, 6 + CATCH_UP_MS // MINUTE_MS) == ["", ""]


def test_no_timestamp_is_evaluated_twice_or_while_a_source_is_unavailable() -> None:
    scene = Scene(ALERT % "", [3, 3, 1])
    first = scene.at(0)
    assert scene.at(0.9) == first
    scene.trouble = RetryLaterError("ingester-1 is away")
    assert scene.at(1) == first
    assert [state.error for state in scene.states.values()] == ["ingester-1 is away"]
    scene.trouble = None
    (resolved,) = scene.at(2)
    assert resolved.resolved_ms == START_MS + 2 * MINUTE_MS
    assert [state.error for state in scene.states.values()] == [""]


def test_a_failing_expression_says_so_and_resolves_nothing() -> None:
    scene = Scene(ALERT % "", [3, 3, 3])
    assert scene.story(0) == ["f"]
    scene.trouble = QueryError("many-to-many matching")
    assert scene.story(1, 2) == ["f", "f"]
    (state,) = scene.states.values()
    assert (state.error, state.until_ms) == ("many-to-many matching", START_MS + 2 * MINUTE_MS)


def test_results_that_the_labels_of_a_rule_make_equal_are_an_error() -> None:
    expr = """load or label_replace(load, "job", "x", "", "")"""
    scene = Scene(f"{{name: g, query_offset: 0s, rules: [{{alert: A, expr: '{expr}', labels: {{job: y}}}}]}}", [3])
    assert scene.at(0) == []
    assert "the same labels" in next(iter(scene.states.values())).error


def test_templates_can_run_queries() -> None:
    expression = """{{ query "load * 2" | first | value }} {{ query "sum(" }}"""
    rule = f"{{name: g, query_offset: 0s, rules: [{{alert: A, expr: load, annotations: {{a: '{expression}'}}}}]}}"
    (alert,) = Scene(rule, [3]).at(0)
    assert alert.annotations[0][1].startswith("<error expanding template: invalid query")
    (alert,) = Scene(rule.replace('"sum("', '"load"'), [3]).at(0)
    assert alert.annotations[0][1].startswith("6 ")


def test_alerts_of_a_deleted_rule_end() -> None:
    scene = Scene(ALERT % "", [3, 3])
    assert scene.story(0) == ["f"]
    scene.rules = "{name: g, query_offset: 0s, rules: []}"
    assert scene.story(1, 2) == ["r", "r"]


def test_recording_rule_writes_its_series_and_stale_markers() -> None:
    rule = "{name: g, query_offset: 0s, labels: {by: rule}, rules: [{record: 'job:load', expr: load * 2}]}"
    scene = Scene(rule, [1, 2, 3, float("nan"), float("nan"), 4])
    for minute in (0, 4, 5):
        scene.at(minute)
    assert {one.labels[0] for one in scene.written} == {(("__name__", "job:load"), ("by", "rule"), ("job", "shop"))}
    times = [((one.times_ms - START_MS) // MINUTE_MS).tolist() for one in scene.written]
    assert times == [[0], [1, 2, 3], [5]]
    assert [one.values.tolist() for one in scene.written][::2] == [[2.0], [8.0]]
    assert scene.written[1].values.view(np.uint64)[-1] == STALE


def test_messages_have_the_form_of_alertmanager() -> None:
    scene = Scene(ALERT % "", [3, 1])
    about = AlertOrigin("https://shop.example", "team", MINUTE_MS)
    (firing,) = scene.at(0)
    firing = msgspec.structs.replace(firing, labels=(*firing.labels, ("service_name", 'a"b')))
    (posted,) = for_alertmanager(about, [firing], START_MS)
    assert posted["startsAt"] == "2027-01-15T08:00:00.000Z"
    assert posted["endsAt"] == "2027-01-15T08:04:00.000Z"
    assert posted["generatorURL"].startswith(
        "https://shop.example/explore?query=%7Bservice_name%3D%22a%5C%22b%22%7D&from=1799998200000"
    )
    message = for_webhook(about, [*scene.at(1), firing], [], "")
    assert (message["status"], message["commonLabels"]["severity"], message["version"]) == ("firing", "high", "4")
    assert [one["status"] for one in message["alerts"]] == ["resolved", "firing"]
    assert message["text"] == "Firing: Busy: shop: 3\nResolved after 1m: Busy: shop: 3"


def test_chat_message_keeps_template_markup_and_escapes_label_values() -> None:
    rule = """{name: g, query_offset: 0s, rules: [{alert: "<!here>",
      expr: 'label_replace(load, "job", "<!channel>", "", "")',
      annotations: {summary: "<https://wiki|wiki> {{if $value}}_{{$value}}_ {{end}}of {{$labels.job}}"}}]}"""
    alerts = Scene(rule, [3]).at(0)
    message = for_webhook(AlertOrigin("", "", MINUTE_MS), alerts, [], "hooks.slack.com")
    assert message["text"] == "Firing: `&lt;\u2060!here&gt;`: <https://wiki|wiki> _3_ of `&lt;\u2060!channel&gt;`"
    assert message["alerts"][0]["labels"] == {"alertname": "<!here>", "job": "<!channel>"}
    assert message["commonAnnotations"]["summary"] == "<https://wiki|wiki> _3_ of <!channel>"


CHAIN = """
name: g
query_offset: 0s
rules:
  - {record: a, expr: load}
  - {record: b, expr: load}
  - {alert: Busy, expr: load}
  - {record: c, expr: a + 1}
"""


def evaluate_chain(write: Write) -> list[tuple[bool, str]]:
    """Return of each rule whether it is done, and its error."""
    states = evaluate(parse_group(CHAIN), {}, START_MS, Scene("", [1]).ask, write, lambda: 0.0)
    return [(state.until_ms == START_MS, state.error) for state in states.values()]


def names(parts: Sequence[Series]) -> list[str]:
    return [dict(one.labels[0])["__name__"] for one in parts]


def test_samples_are_written_together_until_a_rule_reads_them() -> None:
    writes: list[list[str]] = []
    assert evaluate_chain(lambda parts: writes.append(names(parts))) == [(True, "")] * 4
    assert writes == [["a", "b", "ALERTS"], ["c"]]


def test_rejected_samples_are_the_error_of_their_rule_alone() -> None:
    def write(parts: Sequence[Series]) -> None:
        if "b" in names(parts):
            raise QueryError("too many series")

    assert evaluate_chain(write) == [(True, ""), (True, "too many series"), (True, ""), (True, "")]


def test_rules_stay_due_while_their_samples_cannot_be_written_but_alerts_do_not_wait() -> None:
    def write(_parts: Sequence[Series]) -> None:
        raise RetryLaterError("away")

    assert evaluate_chain(write) == [(False, "away"), (False, "away"), (True, ""), (False, "")]


def test_missed_evaluations_use_one_query_and_only_the_last_renders_templates() -> None:
    scene, expression = Scene(ALERT.replace("{{$value}}", "{{query `load` | first | value}}") % "", range(3, 30)), []
    scene.at(0)
    evaluate_query = scene.ask
    scene.ask = lambda expr, when: expression.append(expr) or evaluate_query(expr, when)
    (alert,) = scene.at(20)
    assert (expression, alert.annotations) == (["load > 2", "load"], (("summary", "shop: 23"),))


def test_the_lag_is_how_long_an_evaluation_has_been_due() -> None:
    scene = Scene(ALERT % "", [1])
    group = parse_group(scene.rules)
    assert lag_ms(group, scene.states, START_MS) is None
    scene.at(0)
    assert [lag_ms(group, scene.states, START_MS + 1000 * seconds) for seconds in (59, 61, 300)] == [0, 1000, 240_000]


def totals(scene: Scene, *minutes: int) -> list[float]:
    """Return the sum of all written series at each minute, without the series that have ended by then."""
    samples = sorted(
        (part.times_ms[row], labels, part.values[row])
        for part in scene.written
        for labels, first, end in zip(part.labels, part.offsets, part.offsets[1:], strict=False)
        for row in range(first, end)
    )
    assert len({sample[:2] for sample in samples}) == len(samples), "a series has one value per timestamp"
    latest = ({labels: value for at, labels, value in samples if at <= START_MS + one * MINUTE_MS} for one in minutes)
    return [np.nansum(list(values.values())) for values in latest]


@pytest.mark.parametrize("evaluations", [(0.5, 1, 2), (2,)])
@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("{record: r, expr: load}", "{record: r, expr: load, labels: {team: new}}", [100, 100, 100]),
        ("{record: r, expr: load}", "{record: r, expr: load, labels: {job: shop}}", [100, 100, 100]),
        ("{record: r, expr: load}", "", [100, 0, 0]),
        ("{alert: A, expr: load}", "{alert: A, expr: load, labels: {team: new}}", [1, 1, 1]),
        ("{alert: A, expr: load}", "", [1, 0, 0]),
    ],
)
def test_series_of_a_changed_rule_end(old: str, new: str, expected: list[int], evaluations: Sequence[float]) -> None:
    scene = Scene(f"{{name: g, query_offset: 0s, rules: [{old}]}}", [100] * 3)
    scene.at(0)
    scene.rules = scene.rules.replace(old, new)
    scene.story(*evaluations)
    assert totals(scene, 0, 1, 2) == expected


def test_staleness_markers_of_a_removed_rule_are_retried() -> None:
    def unavailable(_samples: Sequence[Series]) -> None:
        raise RetryLaterError

    scene = Scene("{name: g, query_offset: 0s, rules: [{record: r, expr: load}]}", [100])
    scene.at(0)
    scene.rules = "{name: g, query_offset: 0s}"
    scene.states = evaluate(parse_group(scene.rules), scene.states, START_MS + MINUTE_MS, scene.ask, unavailable, float)
    scene.at(2)
    assert (scene.written[-1].values.view(np.uint64).tolist(), scene.states) == ([STALE], {})


def form_rule(threshold: int, measure: str = "cpu") -> str:
    """Return a group as the alert form writes it."""
    rule = f"alert: Above {threshold}, expr: load > {threshold}, for: 2m, labels: {{phlare_measure: {measure}}}"
    return f"{{name: g, query_offset: 0s, rules: [{{{rule}}}]}}"


@pytest.mark.parametrize(
    ("edited", "story"), [(form_rule(3), "rf"), (form_rule(9), "r"), (form_rule(3, "memory"), "rp")]
)
def test_the_last_notification_after_an_edit_says_whether_the_alert_still_fires(edited: str, story: str) -> None:
    scene = Scene(form_rule(2), [5] * 4)
    assert scene.story(0, 1, 2) == ["p", "p", "f"]
    scene.rules = edited
    assert scene.story(3) == [story]


def test_a_silence_outlasts_edits_of_the_threshold() -> None:
    silence = Silence("id", matchers_of({"alertname": "Above 2", "job": "shop"}), 0, "", "")
    other = Silence("id", matchers_of({"alertname": "Above 2", "job": "cart"}), 0, "", "")
    scene = Scene(form_rule(2), [5] * 5)
    scene.story(0, 1, 2)
    for minute in (3, 4):
        scene.rules = form_rule(minute)
        [alert] = [alert for alert in scene.at(minute) if not alert.resolved_ms]
        assert ("alertname", f"Above {minute}") in alert.labels
        assert firing_alerts([scene.states], f"Above {minute}", "chat", [silence]).listed == []
        assert firing_alerts([scene.states], f"Above {minute}", "chat", [other]).listed == [alert]
