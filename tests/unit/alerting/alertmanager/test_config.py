"""A tenant's configuration reaches Alertmanager with its meaning intact, unless it refers to a file on the server."""

import pytest
import yaml

from ingest.alerting.alertmanager.config import (
    CONFIG_FILE,
    AlertmanagerConfig,
    InvalidConfigError,
    files_of,
    parse_config,
)


def integration(fields: str) -> str:
    return f"receivers: [{{name: a, webhook_configs: [{{{fields}}}]}}]"


def test_values_stay_as_they_were_typed_and_templates_keep_their_base_names() -> None:
    text = """
templates: ["/somewhere/*.tmpl"]
route: {receiver: a, continue: no, match: {log_file: "1.10"}}
receivers:
  - name: a
    email_configs: [&mail {to: a@example.com, auth_password_file: ""}, {<<: *mail, to: b@example.com}]
time_intervals: [{name: work, time_intervals: [{times: [{start_time: 09:00, end_time: 17:00}]}]}]
"""
    files = files_of(AlertmanagerConfig(text, {"a.tmpl": "C", "/home/me/a.tmpl": "B", "../..": "A"}))
    assert {name: text for name, text in files.items() if name != CONFIG_FILE} == {
        "templates/0/unnamed.tmpl": "A",
        "templates/1/a.tmpl": "B",
        "templates/2/a.tmpl": "C",
    }
    written, given = (yaml.safe_load(one) for one in (files[CONFIG_FILE], text))
    assert written == {**given, "templates": ["templates/0/*", "templates/1/*", "templates/2/*"]}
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
        ("global: {!!binary YQ==: secret}", "YAML tags"),
        ("tracing: {}", "unknown section 'tracing'. Valid sections: global"),
        ("route: {}\nroute: {}", "duplicate key"),
        ("route: [", "is not valid YAML"),
        ("route: " + "[" * 100, "nested too deeply"),
        ("", "must be a mapping"),
        ("global: {http_config: {http_headers: {payload: {files: [secret]}}}}", "files is not allowed"),
        (integration("http_config: {http_headers: {details: {files: [secret]}}}"), "files is not allowed"),
        (integration("payload: &a {url_file: secret}, <<: *a"), "url_file is not allowed"),
        ("route: &a {routes: [*a]}", "refers to a value that contains it"),
        pytest.param("route: [" + "a," * 450_000 + "]", "more than 50000 keys and values", id="small values"),
        pytest.param(f"route: [&a {'a' * 500_000}{', *a' * 9}]", "4194304 characters", id="aliases of a string"),
        pytest.param(
            "route: [&0 a" + "".join(f", &{level + 1} [*{level}, *{level}]" for level in range(60)) + "]",
            "more than 50000 keys and values",
            id="aliases of aliases",
        ),
        pytest.param("%TAG !a! b\n" * 101 + "---\nroute: {}", "%TAG directives", id="directives"),
    ],
)
def test_rejected_configuration_names_the_problem(text: str, words: str) -> None:
    with pytest.raises(InvalidConfigError, match=words):
        files_of(AlertmanagerConfig(text))


@pytest.mark.parametrize(
    "fields",
    [
        "payload: {git_ref: main, log_file: app.log}",
        "payload: {build: {git_ref: main, files: [a.py, {log_file: app.log}]}}",
        "details: &shared {git_ref: main}, custom_fields: {<<: *shared}",
        "headers: {<<: {log_file: app.log}}",
    ],
)
def test_payload_keys_are_passed_through_unchanged(fields: str) -> None:
    written = yaml.safe_load(files_of(AlertmanagerConfig(integration(fields)))[CONFIG_FILE])
    assert written["receivers"] == yaml.safe_load(integration(fields))["receivers"]


@pytest.mark.parametrize("templates", ["", "template_files: {}\n", "template_files: null\n"])
def test_a_request_need_not_have_templates(templates: str) -> None:
    assert parse_config(f"{templates}alertmanager_config: |\n    route: {{}}\n") == AlertmanagerConfig("route: {}\n")


def test_a_configuration_sent_without_its_wrapping_is_rejected_with_a_hint() -> None:
    with pytest.raises(InvalidConfigError, match="needs the field alertmanager_config"):
        parse_config("route: {receiver: a}")


def test_every_http_client_gets_the_proxy_and_nothing_else_changes() -> None:
    text = """
    receivers:
      - name: a
        webhook_configs:
          - &shared {url: "http://a", http_config: {<<: {proxy_url: "http://own"}, no_proxy: a, oauth2: {client_id: c}}}
          - {<<: *shared, max_alerts: 3}
        pagerduty_configs: [{details: {http_config: {as: data}}}]
    """
    written = yaml.safe_load(files_of(AlertmanagerConfig(text), "http://ours")[CONFIG_FILE])
    client = {"proxy_url": "http://ours", "oauth2": {"client_id": "c", "proxy_url": "http://ours"}}
    assert written["global"] == {"http_config": {"proxy_url": "http://ours"}}
    assert written["receivers"] == [
        {
            "name": "a",
            "webhook_configs": [{"url": "http://a", "http_config": client} | more for more in ({}, {"max_alerts": 3})],
            "pagerduty_configs": [{"details": {"http_config": {"as": "data"}}}],
        }
    ]
