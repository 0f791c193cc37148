"""Which Redis an ingester uses for its queue, and the errors for invalid settings."""

from collections.abc import Mapping

import pytest

from phlareweb.server.config.env import Environment
from phlareweb.server.config.queue_redis import queue_redis

MAIN, A, B = "redis://main/0", "redis://:hush@a:6379/0?protocol=2", "unix:///run/b.sock"


def read(urls: str, zone: str = "", own: str = "") -> tuple[Mapping[str, str], str, Environment]:
    env = Environment({"PHLARE_QUEUE_REDIS_URLS": urls, "PHLARE_QUEUE_REDIS": own})
    return *queue_redis(env, MAIN, zone), env


@pytest.mark.parametrize(
    ("urls", "zone", "own", "others", "chosen"),
    [
        pytest.param("", "a", "", {}, "main", id="nothing is set"),
        pytest.param(f"a={A}, b={B}", "b", "", {"a": A, "b": B}, "b", id="by its zone"),
        pytest.param(f"a={A}\nb={B}\n", "c", "", {"a": A, "b": B}, "main", id="a zone without one"),
        pytest.param(f"a={A},a2={B}", "a", "a2", {"a": A, "a2": B}, "a2", id="by name"),
        pytest.param(f"a={A}", "a", "main", {"a": A}, "main", id="the main one by name"),
        pytest.param(f"b={A},a={A}", "b", "", {"a": A}, "a", id="two names of one"),
        pytest.param(f"a={MAIN}", "a", "", {}, "main", id="another name of the main one"),
    ],
)
def test_an_ingester_finds_its_redis(urls: str, zone: str, own: str, others: dict[str, str], chosen: str) -> None:
    found, name, env = read(urls, zone, own)
    assert (found, name, env.problems) == (others, chosen, [])


@pytest.mark.parametrize(
    ("urls", "own", "words"),
    [
        (A, "", "entry 1 is not NAME=URL"),
        ("a=redis://:hush,hush@a", "", "entry 2 is not NAME=URL"),
        ("a=http://:hush@a", "", "not a Redis URL"),
        (f"a={A},a={B}", "", "the name of entry 2 is already in use"),
        (f"main={A}", "", "the name of entry 1 is already in use"),
        (f"a={A}", "b", "Write one of main, a."),
        (f"a={A}", A, "is not a name in PHLARE_QUEUE_REDIS_URLS"),
    ],
)
def test_invalid_setting_is_reported_without_the_password(urls: str, own: str, words: str) -> None:
    env = read(urls, own=own)[2]
    assert words in str(env.problems)
    assert "hush" not in f"{env.problems} {env.in_force()}"
