"""Templates of alerts give the texts that Prometheus gives."""

import subprocess
from pathlib import Path

import pytest
import yaml

from ingest.alerting.rules.template_syntax import TemplateSyntaxError
from ingest.alerting.rules.templates import Subject, compile_template, expand
from tests.support.promql.tsdb import PROMTOOL

LABELS = {"instance": "db:9100", "job": "node"}


@pytest.mark.parametrize(
    ("template", "value", "text"),
    [
        ("{{ $labels.instance }} of {{ .Labels.job }}{{ $labels.none }}", 0, "db:9100 of node"),
        ("{{ $value }}", 0.25, "0.25"),
        ("{{ $value }}", 1_000_000, "1000000"),
        ("{{ .Value }}", float("inf"), "+Inf"),
        ("VALUE = {{ $value }} LABELS = {{ $labels }}", 3, "VALUE = 3 LABELS = map[instance:db:9100 job:node]"),
        ("{{ $value | humanize }}", 1_234_567, "1.235M"),
        ("{{ $value | humanize }}", 0.0123, "12.3m"),
        ("{{ humanize1024 $value }}B", 5 * 2**30, "5GiB"),
        ("{{ $value | humanizePercentage }}", 0.4567, "45.67%"),
        ("{{ $value | humanizeDuration }}", 90061, "1d 1h 1m 1s"),
        ("{{ $value | humanizeDuration }}", 3600, "1h 0m 0s"),
        ("{{ $value | humanizeDuration }}", 12.3456, "12.35s"),
        ("{{ $value | humanizeDuration }}", 0.001, "1ms"),
        ("{{ $value | humanizeTimestamp }}", 1435065584.128, "2015-06-23 13:19:44.128 +0000 UTC"),
        ('{{ printf "%.2f" $value }} %', 12.3456, "12.35 %"),
        ('{{ $value | printf "%.1f%%" }}', 12.34, "12.3%"),
        ('{{ printf "%s is %q" ($labels.job | toUpper) "x" }}', 0, 'NODE is "x"'),
        ('a {{- " b " -}} c', 0, "a b c"),
        ('{{ index $labels "job" | title }}', 0, "Node"),
        ("at{{ with $labels.none }} {{ . }}{{ else }} home{{ end }}", 0, "at home"),
        ("of {{ with $labels.job -}} the {{ . }} {{- end }}!", 0, "of the node!"),
        ("{{ if gt $value 1.0 }}many{{ if eq $labels.job `node` }} nodes{{ end }}{{ end }}", 2, "many nodes"),
        ("{{ printf `max{job=%q}` $labels.job | query | first | value }}", 0, "7"),
        (
            '{{ query "none" | first | value }}',
            0,
            "<error expanding template: first() called on vector with no elements>",
        ),
        ('{{ with query "max" }}{{ . | first | label "pod" }}{{ end }}', 0, "a"),
        ('{{ printf "%f" $labels.job }}', 0, "<error expanding template: could not convert string to float: 'node'>"),
    ],
)
def test_values_are_put_into_texts(template: str, value: float, text: str) -> None:
    def query(expr: str) -> list[Subject]:
        return [Subject({"pod": "a"}, 7.0)] if expr in ("max", 'max{job="node"}') else []

    assert expand(template, Subject(LABELS, float(value), query)) == text


@pytest.mark.parametrize(
    ("template", "words"),
    [
        ("{{ $value", "no closing }}"),
        ("{{ if gt $value 1 }}", "'if' has no matching 'end'"),
        ("{{ end }}", "'end' is not expected here"),
        ("{{ range $labels }}", "'range' has no matching 'end'"),
        ("{{ if 1 }}{{ $a := 1 }}{{ end }}{{ $a }}", r"'\$a' is not defined"),
        ("{{ break }}", "'break' is not a function"),
        ('{{ "\\d" }}', "for a backslash"),
        ("{{ " + "(" * 2000, "no closing }}"),
        ("{{ " + "(" * 2000 + "}}", "nested too deeply"),
        ("{{if 1}}" * 500 + "{{end}}" * 500, "nested too deeply"),
        ("{{ $value | shorten }}", "'shorten' is not a function"),
        ("{{ humanize }}", "takes 1 value"),
        ("{{ $value 3 }}", "not expected here"),
        ("{{ $Labels.x }}", "not defined"),
        ("{{ (humanize $value }}", "not closed"),
        ("{{ }}", "missing"),
        ("{{ %% }}", "cannot parse"),
    ],
)
def test_unsupported_template_is_rejected(template: str, words: str) -> None:
    with pytest.raises(TemplateSyntaxError, match=words):
        compile_template(template)


#: Each is given to Prometheus as well.
OF_GO = r"""
{{ range $name, $text := $labels }}{{ if ne $name "__name__" }}{{ $name }}={{ $text }},{{ end }}{{ end }}
{{ range query "up" | sortByLabel "job" }}{{ .Labels.job }}:{{ .Value }} {{ else }}none{{ end }}
{{ range query "nothing" }}x{{ else }}none{{ end }} {{ len (query "up") }} {{ (query "up == 0" | first).Labels.job }}
{{ range $n, $s := query "sort(up)" }}{{ if eq $n 0 }}{{ continue }}{{ end }}{{ label "job" $s }}{{ break }}{{ end }}
{{ $all := "" }}{{ range query "sort(up)" }}{{ $all = print $all .Labels.job $.Value }}{{ end }}{{ $all }}
{{ $a := 1 }}{{ with $a := 2 }}{{ $a }}{{ . }}{{ end }}{{ $a }}
{{ if lt $value 1.0 }}few{{ else if lt $value 100.0 }}some{{ else }}many{{ end }}
{{ define "pair" }}{{ .arg0 }}/{{ .arg1 }}{{ end }}{{ template "pair" (args $labels.job 2) }}
{{ block "b" $labels }}{{ .job }}{{ end }} {{/* a }} comment */}} {{- /* another */ -}} !
{{ or $labels.none $labels.job }} {{ and 1 0 }} {{ not 1 }} {{ eq $labels.job "a" "node" }}
{{ and 0 (first (query "no")) }}
{{ $labels.instance | stripPort }} {{ $labels.instance | stripDomain }} {{ stripPort "[::1]:80" }} {{ stripPort "::1" }}
{{ stripDomain "10.0.0.1:80" }} {{ stripDomain "a.b" }} {{ stripPort "a" }}
{{ reReplaceAll "(.*):(?P<port>.*)" "$port on ${1}x $1x $$ $9" $labels.instance }} {{ reReplaceAll "b*" "-" "abbc" }}
{{ reReplaceAll `\.` "_" $labels.instance }} {{ match "^db" $labels.instance }} {{ match "^b" $labels.instance }}
{{ graphLink "a + b{c=\"é\"}" }} {{ tableLink "up" }} {{ urlquery "a b&" 1 }} {{ html "<a href='\"'>" }}
{{ js "a'<\n" }}
{{ safeHtml "<b>" }} {{ title "a b-c" }} {{ parseDuration "1h30m" }} {{ "12345" | humanize }} {{ slice "abcd" 1 3 }}
{{ print 1 2 "a" 3.5 true }} {{ println "a" 1 }}!
{{ printf "%5.1f|%-4s|%03d|%x|%v|%t|%.f" $value "a" 7 255 $value true 2.6 }}
{{ toTime 1700000000.5 }} {{ (toTime 1000000.25).Format "Mon Jan _2 2006-01-02T15:04:05.000Z07:00 3:4PM" }}
{{ (toTime 86400).UTC.Unix }} {{ (toTime 9000.5).Sub (toTime 0).UTC }} {{ index (query "sort(up)") 1 | value }}
{{ $externalLabels.cluster }}|{{ .ExternalLabels }}|{{ query "up" | first | strvalue }}|{{ "a\tb\u00e9}}" }}
""".strip().splitlines()


@pytest.mark.skipif(PROMTOOL is None, reason="no promtool on this machine")
def test_template_output_matches_promtool(tmp_path: Path) -> None:
    labels = {"instance": "db.example:9100", "job": "node"}
    up = [Subject({"job": "b"}, 0.0), Subject({"job": "a"}, 1.0)]
    results = {"up": up, "sort(up)": up, "up == 0": up[:1]}
    subject = Subject(labels, 12.5, lambda expr: results.get(expr, ()))
    templates = {f"t{number}": text for number, text in enumerate(OF_GO)}
    ours = {name: expand(text, subject) for name, text in templates.items()}
    assert [text for text in ours.values() if "<error" in text] == []
    rule = {"alert": "A", "expr": "load + 0", "annotations": templates}
    series = {'load{instance="db.example:9100",job="node"}': "12.5", 'up{job="a"}': "1", 'up{job="b"}': "0"}
    alerts = [{"exp_labels": labels, "exp_annotations": ours}]
    test = {
        "interval": "1m",
        "input_series": [{"series": name, "values": value} for name, value in series.items()],
        "alert_rule_test": [{"eval_time": "0s", "alertname": "A", "exp_alerts": alerts}],
    }
    (tmp_path / "rules.yml").write_text(yaml.safe_dump({"groups": [{"name": "g", "rules": [rule]}]}))
    (tmp_path / "test.yml").write_text(yaml.safe_dump({"rule_files": ["rules.yml"], "tests": [test]}))
    done = subprocess.run([str(PROMTOOL), "test", "rules", "test.yml"], cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_features_of_later_prometheus_versions_are_supported() -> None:
    text = (
        "{{ now }} {{ toDuration 3725.5 }} {{ urlQueryEscape `a b` }} {{ externalURL }} {{ pathPrefix }} "
        "{{ range 2 }}{{ . }}{{ end }} {{ with $labels.none }}{{ else with $labels.job }}{{ . }}{{ end }}"
    )
    subject = Subject(LABELS, 0.0, moment_ms=1500, site="https://shop.example/p")
    assert expand(text, subject) == "1.5 1h2m5.5s a+b https://shop.example/p /p 01 node"


@pytest.mark.parametrize(
    ("template", "words"),
    [
        ("{{ range 1000000000 }}{{ end }}", "steps"),
        ('{{ $a := "x" }}{{ range 99 }}{{ $a = print $a $a }}{{ end }}', "characters"),
        ("{{ range 5000 }}" + "x" * 20 + "{{ end }}", "characters"),
        ('{{ range 99 }}{{ query "up" }}{{ end }}', "queries"),
        ('{{ define "a" }}{{ template "a" }}{{ end }}{{ template "a" }}', "recursion"),
    ],
)
def test_runaway_template_is_stopped(template: str, words: str) -> None:
    text = expand(template, Subject(LABELS, 0.0))
    assert text.startswith("<error expanding template: ")
    assert words in text
