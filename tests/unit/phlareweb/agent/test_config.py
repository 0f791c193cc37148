"""One variable enables profiling. An invalid value is reported by name."""

from __future__ import annotations

from importlib.metadata import version

import pytest

from phlareweb.agent.config import AgentConfig, Clock, Start, agent_config, doubtful_labels
from phlareweb.common.variables import Variables

URL = "http://127.0.0.1:4040"


def read(**variables: str) -> tuple[AgentConfig, list[str]]:
    env = Variables({f"PHLARE_AGENT_{name}": value for name, value in variables.items()})
    return agent_config(env, "shop"), [problem.variable for problem in env.problems]


def test_config_without_a_url_has_the_defaults_and_no_problems():
    assert read() == (AgentConfig(application="shop"), [])


def test_url_is_the_only_required_setting():
    config, problems = read(URL=URL)

    assert (config.url, config.application, config.clock, config.start, problems) == (
        URL,
        "shop",
        Clock.CPU,
        Start.FIRST_USE,
        [],
    )


@pytest.mark.parametrize(("labels", "notices"), [("a=b c=d", 1), ("a=b;c=d", 1), ("a=b c,d=e=f", 0)])
def test_labels_with_another_separator_get_a_notice_and_are_still_used(labels: str, notices: int):
    config, problems = read(LABELS=labels)

    assert (len(doubtful_labels(config)), problems) == (notices, [])
    assert config.labels[0] == ("a", labels.split(",")[0][2:])


def test_all_other_options_can_be_set():
    config, problems = read(
        URL=URL, APPLICATION="till", TOKEN='"t"\n', TENANT="team-a", RELEASE="1.2", ENVIRONMENT="test", CLOCK="wall",
        MEMORY="1", SAMPLE_RATE="50", UPLOAD_SECONDS="5", START="at-once",
    )  # fmt: skip

    assert problems == []
    assert config == AgentConfig(
        URL,
        "till",
        "t",
        "team-a",
        (("release", "1.2"), ("version", "1.2"), ("environment", "test")),
        Clock.WALL,
        memory=True,
        sample_rate_hz=50,
        is_rate_fixed=True,
        upload_seconds=5,
        start=Start.AT_ONCE,
    )


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("URL", "127.0.0.1:4040"),
        ("URL", "ftp://host"),
        ("TOKEN", "phl_a\nphl_b"),
        ("URL", "http://"),
        ("CLOCK", "monotonic"),
        ("SAMPLE_RATE", "0"),
        ("SAMPLE_RATE", "1001"),
        ("UPLOAD_SECONDS", "0"),
        ("START", "never"),
        ("MEMORY", "perhaps"),
    ],
)
def test_invalid_value_is_reported_with_its_variable(name: str, value: str):
    config, problems = read(**{"URL": URL, name: value})

    assert problems == [f"PHLARE_AGENT_{name}"]
    assert config.url == ("" if name == "URL" else URL)


def test_project_source_is_labelled_with_its_folder() -> None:
    said = {"PHLARE_AGENT_REPOSITORY": "https://github.com/acme/shop", "PHLARE_AGENT_REVISION": "3f2a9c1"}
    assert agent_config(Variables(said), "shop", "/srv/shop").labels == (
        ("service_repository", "https://github.com/acme/shop"),
        ("service_git_ref", "3f2a9c1"),
        ("service_source_folder", "/srv/shop"),
    )
    assert agent_config(Variables({}), "shop", "/srv/shop").labels == ()


def test_credentials_of_a_repository_become_no_label() -> None:
    config, problems = read(REPOSITORY="https://ci:secret@github.com/acme/shop")
    assert (config.labels, problems) == ((), ["PHLARE_AGENT_REPOSITORY"])


def test_packages_are_import_names():
    config, problems = read(PACKAGES="shop, shop-billing,acme")

    assert (config.packages, problems) == (("shop", "acme"), ["PHLARE_AGENT_PACKAGES"])


def test_the_description_has_the_version_of_the_project_and_what_is_measured() -> None:
    assert read(OUTGOING="0", SQL="1")[0].description == f"{version('phlareweb')} (critical_path, queue_time, sql)"
