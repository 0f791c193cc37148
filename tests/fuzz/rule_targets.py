"""Fuzz targets for alerting rules: their files, expressions and templates."""

from ingest.alerting.rules.groups import InvalidRulesError, parse_groups
from ingest.alerting.rules.templates import Subject, expand
from ingest.promql.formatting import format_expression
from ingest.promql.parser import parse
from ingest.promql.series import QuerySyntaxError
from tests.fuzz.target import Target

_QUERY = rb"""sum by ("b.c") (rate({"x", a=~`\w{1,9}|[^/]`, b!='\x41'}[5m:1m] @ 5 offset -1h)) > on (a) -y # it's"""
_TEMPLATE = rb"""{{ range $i, $one := query "up" | sortByLabel "a" }}{{ if and (gt $one.Value 1.0) (match "^a+" "a") -}}
{{ printf "%.2f" $value }} {{ reReplaceAll "(a)" "$1" $labels.a }}{{ else }}{{ $value | humanize }}{{ end }}{{ end }}"""
_GROUPS = b"""groups:
- name: shop
  interval: 1m
  rules:
  - &slow {alert: Slow, expr: 'rate(x[5m]) > 1', for: 5m, annotations: {summary: '{{ $labels.a }}'}}
  - {<<: *slow, alert: Slower, labels: {severity: page}}
  - record: job:x:sum
    expr: |
      sum(x)
"""


def rule_targets() -> dict[str, Target]:
    return {
        "PromQL": Target([_QUERY], _query),
        "template": Target([_TEMPLATE], _template),
        "rule file": Target([_GROUPS], _rule_file),
    }


def _query(data: bytes) -> bool:
    try:
        expression = parse(data.decode("utf-8", "replace"))
    except QuerySyntaxError:
        return False
    parse(format_expression(expression))
    return True


def _template(data: bytes) -> bool:
    subject = Subject({"a": "aa"}, 1.5, query=lambda _: [Subject({"a": "b"}, 2.0), Subject({}, 0.0)])
    return not expand(data.decode("utf-8", "replace"), subject).startswith("<error expanding template")


def _rule_file(data: bytes) -> bool:
    try:
        parse_groups(data.decode("utf-8", "replace"))
    except InvalidRulesError:
        return False
    return True
