"""URLs and labels from options and variables."""

from __future__ import annotations

import pytest

from phlareweb.agent.config import agent_config
from phlareweb.agent.delivery.validation import format_labels, is_server_url, parse_labels
from phlareweb.common.variables import Variables


def test_label_values_round_trip_through_format_and_parse() -> None:
    labels = {"team": "a,b=c", "k8s.zone": " 100% ü "}
    assert parse_labels(format_labels(labels)) == labels


@pytest.mark.parametrize("text", ["team", "=a", "a-b=c", "__name__=x", "process=1", "service_name=x"])
def test_a_bad_label_is_a_problem_of_the_configuration(text: str) -> None:
    env = Variables({"PHLARE_AGENT_LABELS": text})
    assert agent_config(env, "shop").labels == ()
    assert [problem.variable for problem in env.problems] == ["PHLARE_AGENT_LABELS"]


@pytest.mark.parametrize("url", ["host:4040", "ftp://host", "http://host:port", "http://ann:12/34@host"])
def test_invalid_urls_are_rejected(url: str) -> None:
    assert not is_server_url(url)


def test_the_service_name_of_opentelemetry_replaces_only_the_default() -> None:
    variables = {"OTEL_SERVICE_NAME": "otel"}
    assert agent_config(Variables(variables), "default").application == "otel"
    assert agent_config(Variables({**variables, "PHLARE_AGENT_APPLICATION": "own"}), "default").application == "own"
