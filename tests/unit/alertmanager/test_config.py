"""A tenant's configuration reaches Alertmanager as it was meant, unless it names a file of the server."""

from __future__ import annotations

import pytest
import yaml

from ingest.alertmanager.config import CONFIG_FILE, BadConfig, Config, files_of, parse_config


def test_values_stay_as_they_were_typed_and_templates_get_names_of_ours() -> None:
    text = """
templates: ["/somewhere/*.tmpl"]
route: {receiver: a, continue: no, match: {log_file: "1.10"}}
receivers:
  - name: a
    email_configs: [&mail {to: a@example.com, auth_password_file: ""}, {<<: *mail, to: b@example.com}]
time_intervals: [{name: work, time_intervals: [{times: [{start_time: 09:00, end_time: 17:00}]}]}]
"""
    files = files_of(Config(text, {"b.tmpl": "B", "/home/me/a.tmpl": "A"}))
    assert {name: text for name, text in files.items() if name != CONFIG_FILE} == {"0.tmpl": "A", "1.tmpl": "B"}
    written, given = (yaml.safe_load(one) for one in (files[CONFIG_FILE], text))
    assert written == {**given, "templates": ["0.tmpl", "1.tmpl"]}
    assert "start_time: 09:00\n" in files[CONFIG_FILE]


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("global:\n  smtp_auth_password_file: secret", "Line 2: smtp_auth_password_file is not allowed"),
        ("receivers: [{webhook_configs: [{http_config: {tls_config: {key_file: secret}}}]}]", "key_file"),
        ("global: {http_config: {http_headers: {match: {files: [secret]}}}}", "files is not allowed"),
        ("route: {match: &a {password_file: secret}}\nglobal: {http_config: {basic_auth: *a}}", "password_file"),
        ("route: {match: &a {password_file: secret}}\nglobal: {basic_auth: {<<: *a}}", "password_file"),
        ('global: {"slack_api_url_fil\\x65": secret}', "slack_api_url_file"),
        ("global: {!!binary YQ==: secret}", "tag of YAML"),
        ("tracing: {}", "has 'tracing'; there are global"),
        ("route: {}\nroute: {}", "a name twice"),
        ("route: [", "is no YAML"),
        ("route: " + "[" * 100, "nested too deeply"),
        ("", "has to be an object"),
    ],
)
def test_what_is_not_taken_is_named(text: str, words: str) -> None:
    with pytest.raises(BadConfig, match=words):
        files_of(Config(text))


@pytest.mark.parametrize("templates", ["", "template_files: {}\n", "template_files: null\n"])
def test_a_request_need_not_have_templates(templates: str) -> None:
    assert parse_config(f"{templates}alertmanager_config: |\n    route: {{}}\n") == Config("route: {}\n")


def test_a_configuration_sent_without_its_wrapping_is_refused_with_a_hint() -> None:
    with pytest.raises(BadConfig, match="needs alertmanager_config"):
        parse_config("route: {receiver: a}")
