"""Prometheus rule files are parsed, and errors are reported with their location."""

import json

import pytest
import yaml

from ingest.alerting.rules.groups import InvalidRulesError, group_document, parse_file, parse_group, yaml_text

FILE = """
groups:
  - name: checkout
    interval: 1m30s
    labels: {team: shop}
    rules:
      - record: job:requests:rate5m
        expr: sum by (job) (rate(requests_total[5m]))
      - alert: Slow
        expr: |
          load > 2
            and up == 1
        for: 5m
        keep_firing_for: 1h
        labels:
          severity: "1"
        annotations:
          summary: '{{ $labels.job }} has {{ $value | humanize }}'
  - name: empty
    rules:
"""


def test_a_file_is_read_and_written_without_a_loss() -> None:
    groups = parse_file(FILE)
    alert = groups[0].rules[1]
    assert (groups[0].every_ms, groups[1].every_ms, groups[1].rules) == (90_000, 60_000, ())
    assert (alert.for_ms, alert.keep_firing_ms, alert.expr) == (300_000, 3_600_000, "load > 2\n  and up == 1\n")
    assert groups[0].labels_of(alert) == (("severity", "1"), ("team", "shop"))
    text = yaml_text({"groups": [group_document(group) for group in groups]})
    assert parse_file(text) == groups
    assert "keep_firing_for: 1h\n" in text
    assert parse_group(yaml_text(group_document(groups[0]))) == groups[0]


def test_rule_identity_survives_changes_of_expression_and_position() -> None:
    (before,) = parse_file(FILE.replace("  - name: empty\n    rules:\n", ""))
    (after,) = parse_file(FILE.replace("load > 2", "load > 3").replace("  - name: empty\n    rules:\n", ""))
    assert before.rule_keys() == after.rule_keys()
    assert len(set(before.rule_keys())) == 2


@pytest.mark.parametrize(
    ("old", "new", "words"),
    [
        (
            "(job)",
            "((job)",
            'Line 8, column 15: job:requests:rate5m: invalid query: unexpected "(", expected a label name',
        ),
        ("load > 2", "((load", "Line 10, column 15: Slow: invalid query: unexpected end of query"),
        ("for: 5m", "for: soon", "Line 13, column 14: 'soon' is not a duration"),
        ("for: 5m", "for: 99999999999999999999y", "longer than a year"),
        ("interval: 1m30s", "interval: 1ms", "at least one second"),
        ("summary: '", "summary: '" + 4096 * "x", "more than 4096 characters"),
        ("for: 5m", "fro: 5m", "Line 13, column 9: 'fro' is not a field of a rule"),
        ("- alert: Slow", "- severity: high", "'severity' is not a field"),
        ("record: job:requests:rate5m", "for: 5m", "either the field alert or the field record"),
        ("record: job:requests:rate5m", "record: sum(x)", "not a valid metric name"),
        ("humanize }}", "humanise }}", "Line 18, column 20: summary: 'humanise' is not a function"),
        ('severity: "1"', "a-b: 1", "not a valid label"),
        ("name: empty", "name: checkout", "occurs 2 times"),
        ("name: empty", "name: ", "must be a name"),
        ("groups:", "groups: 3 #", "groups must be a list|neither YAML"),
        ("groups:", "rules:", "'rules' is not a field of a file of rules"),
        ("name: empty", "name: [", "neither YAML nor JSON"),
        ("name: empty", "name: &a [*a]", "contains it"),
    ],
)
def test_error_has_its_location(old: str, new: str, words: str) -> None:
    assert old in FILE
    with pytest.raises(InvalidRulesError, match=words.replace("(", r"\(")):
        parse_file(FILE.replace(old, new))


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        pytest.param("rules: [" + "a," * 450_000 + "]", "more than 50000 keys and values", id="small values"),
        pytest.param("rules: " + "[" * 900_000, "nested too deeply", id="nesting"),
        pytest.param(
            "rules:" + f"\n- {{alert: a, expr: a, annotations: {{a: '{'{{1}}' * 800}'}}}}" * 200,
            "800000 characters of templates",
            id="templates",
        ),
        pytest.param('rules: [{alert: "\\ud800", expr: a}]', "neither YAML nor JSON", id="escaped surrogate"),
        pytest.param("rules: [{alert: \ud800, expr: a}]", "neither YAML nor JSON", id="surrogate"),
    ],
)
def test_a_group_that_cannot_be_parsed_quickly_or_stored_is_rejected(fields: str, words: str) -> None:
    with pytest.raises(InvalidRulesError, match=words):
        parse_group(f"name: g\n{fields}")


def test_anchors_and_merge_keys_are_resolved_as_by_a_yaml_library() -> None:
    text = """
    name: g
    rules:
      - &first {alert: A, expr: up, for: 1m, labels: &page {severity: page, team: shop}}
      - &second {alert: B, <<: *first, labels: {team: cart, <<: *page}}
      - {<<: [{for: 2m}, *second], annotations: *page}
    """
    assert parse_group(text) == parse_group(json.dumps(yaml.safe_load(text)))
    assert parse_group("{name: &a x, labels: {b: &a y, c: *a}}").labels == (("b", "y"), ("c", "y"))


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("[&a [x], " + "&b [*a, *a, *a], &a [*b, *b, *b], " * 20 + "]", "counting each use of an alias"),
        ("groups: [{name: [&a [x], " + "&b [*a], &a [*b], " * 600 + "]}]", "must be a string"),
        ("groups: [{<<: x}]", "<< needs a mapping"),
        ("groups:\n\t- name: a\n", "Line 2 has a tab"),
        ("groups:\n- name: a\n\trules: []\n", "Line 3 has a tab"),
        ("```yaml\ngroups: []\n```\n", "Line 1 has a Markdown fence"),
        ("groups:\n- name: a\n```\n", "Line 3 has a Markdown fence"),
        ("groups:\n\xa0\xa0- name: a\n", "Line 2.*no-break space"),
        ("groups:\n- name:\xa0a\n  rules: []\n", "Line 2.*no-break space"),
        ("groups:\n- name: a\n  rules: [{alert: A, expr: up\xa0== 0}]\n", "Line 3.*no-break space"),
    ],
    ids=lambda text: text[:30],
)
def test_an_error_names_the_alias_or_character_that_caused_it(text: str, message: str) -> None:
    with pytest.raises(InvalidRulesError, match=message):
        parse_file(text)
