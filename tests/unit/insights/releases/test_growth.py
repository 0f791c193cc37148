"""A verdict names the library function, the upgrade and the caller behind a growth, and blames no bystander."""

import re
from collections.abc import Sequence
from dataclasses import replace
from random import Random
from typing import Any

import pytest

from ingest.insights.releases.analysis.documents import comparison_document
from ingest.insights.releases.comparer import PerCallComparer
from phlareweb.cli.comparison_formats import Limit, as_markdown, as_text
from phlareweb.common.profiles.call_types import BACKLOG_CPU
from tests.support.comparing.requests import Frame, View, Work, report_packages, serve
from tests.support.comparing.runs import compared, runs
from tests.support.comparing.traffic import CPU, Traffic

SECONDS, LIMIT = 200, Limit("+", 1)
VERSIONS = {"Python": "3.12.1", "api": "1.0", "client": "1.0", "models": "1.0", "server": "1.0"}
OTHERS = [View(f"GET /{name}", 1, (Work(name, 10, 20),)) for name in "ab"]
#: In a framework, without application code.
PARSE = Work("", 0, 10, below="server:handle api:parse models:validate")
BUILD = Work("", 0, 30, below="server:handle api:parse api:get_fields models:build models:walk models:walk")
#: Below one line of the application.
SEND = Work("quote", 11, 10, below="client:get client:send")
CONNECT = Work("quote", 11, 2, below="client:get client:connect models:load_certificates")
RECEIVE = Work("quote", 11, wait_ms=20, below="client:get client:receive")


def verdict(before: Sequence[Work], after: Sequence[Work], *upgraded: str, start_s: int = 0) -> dict[str, Any]:
    traffic = Traffic(rng=Random(1))
    for at, (release, work) in enumerate((("1", before), ("2", after))):
        serve(traffic, (at * SECONDS, (at + 1) * SECONDS), [View("GET /x", 1, (*work,)), *OTHERS], version=release)
        report_packages(traffic, at * SECONDS, VERSIONS | dict.fromkeys(upgraded * at, "2.0"), version=release)
    sides = (traffic.selection(f'{{version="{release}"}}', (start_s, 1200)) for release in "12")
    return comparison_document(PerCallComparer(*traffic.stored()).compare(*sides, 0.01).value, CPU, 0.01)


def blamed(result: dict[str, Any]) -> list[str]:
    return [upgrade["package"] for upgrade in result["upgrades"] if upgrade["is_cause"]]


def test_new_work_of_a_framework_is_blamed_on_its_upgrade_with_its_true_size() -> None:
    result = verdict([PARSE], [PARSE, BUILD], "api", "server", "Python")

    cause = result["handlers"][0]["cause"]
    assert cause["origin"]["right"] - cause["origin"]["left"] == pytest.approx(30e6, rel=0.1)
    assert cause["deepest"]["right"] == cause["origin"]["right"]  # the recursion counts once
    added = f"{cause['origin']['right'] / 1e6:.0f} ms"
    assert f" api 1.0 → 2.0: get_fields adds {added} of CPU per request, mostly in walk (models)." in result["sentence"]
    assert blamed(result) == ["api"]
    listed = "Changed versions: Python 3.12.1 → 2.0, api 1.0 → 2.0, server 1.0 → 2.0."
    assert listed in as_text(result, LIMIT)
    assert f"`{listed}`" in as_markdown(result, LIMIT)


def test_without_an_upgrade_the_function_is_named_with_its_library() -> None:
    result = verdict([PARSE], [PARSE, BUILD])

    assert " get_fields (api) adds " in result["sentence"]
    assert (result["upgrades"], result["named"]) == ([], ["get_fields"])


def test_a_library_is_blamed_for_work_that_it_adds_in_another_one() -> None:
    result = verdict([SEND, CONNECT], [SEND, replace(CONNECT, cpu_ms=40)], "client")

    assert "quote (views.py:11), which calls get. client 1.0 → 2.0: connect adds 3" in result["sentence"]
    assert result["sentence"].endswith("mostly in load_certificates (models).")


def test_a_function_with_part_of_the_growth_is_followed_to_most_of_that_part() -> None:
    def site(*cpu_ms: int) -> list[Work]:
        stacks = "client:get client:resolve client:find", "client:get client:resolve", "client:get client:check"
        return [SEND, *(replace(SEND, cpu_ms=ms, below=below) for ms, below in zip(cpu_ms, stacks, strict=True))]

    sentence = verdict(site(2, 2, 2), site(42, 27, 37))["sentence"]

    assert re.search(r"resolve \(client\) adds [67]\d ms of CPU per request, mostly in find \(client\)", sentence)


def test_a_new_round_trip_of_a_library_is_blamed_on_its_upgrade() -> None:
    result = verdict([RECEIVE], [RECEIVE, replace(RECEIVE, wait_ms=90, below="client:get client:greet")], "client")

    assert "client 1.0 → 2.0: greet adds " in result["sentence"]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        pytest.param([SEND, CONNECT], [SEND, CONNECT] * 4, id="called more often"),
        pytest.param([SEND], [SEND, replace(SEND, line=12, cpu_ms=40)], id="called from a new line"),
        pytest.param([SEND, RECEIVE], [SEND, replace(RECEIVE, wait_ms=200)], id="a slower server"),
        pytest.param([PARSE], [PARSE, Work("tax", 3, 40)], id="new application code"),
        pytest.param([PARSE], [replace(PARSE, cpu_ms=40)], id="more data"),
    ],
)
def test_an_upgrade_beside_another_cause_is_listed_but_not_blamed(before: list[Work], after: list[Work]) -> None:
    result = verdict(before, after, "api", "client", "models", "server")

    assert (result["verdict"], len(result["upgrades"]), blamed(result)) == ("slower", 4, [])
    assert "→" not in result["sentence"]


def test_a_harmless_upgrade_is_listed_even_if_it_was_reported_before_the_range() -> None:
    result = verdict([PARSE], [PARSE], "api", start_s=60)

    assert (result["verdict"], result["upgrade_sentence"]) == ("equal", "Changed versions: api 1.0 → 2.0.")
    assert not LIMIT.violations(result)


@pytest.mark.parametrize(("waits_ms", "caller"), [((150, 250), 6), ((60, 750), None)])
def test_a_helper_has_a_caller_only_if_that_one_alone_got_slower(waits_ms: tuple[int, int], caller: int | None) -> None:
    def fetches(first_ms: int, second_ms: int) -> list[Work]:
        return [Work("fetch", 4, wait_ms=first_ms, caller=6), Work("fetch", 4, wait_ms=second_ms, caller=7)]

    result = verdict(fetches(20, 250), fetches(*waits_ms))

    assert (result["handlers"][0]["cause"]["caller"] or {}).get("line") == caller
    assert ("when called from view (views.py:6)" in result["sentence"]) == bool(caller)


def test_without_calls_a_function_is_blamed_on_the_upgrade_of_its_package() -> None:
    traffic = Traffic(rng=Random(1))
    for at, work in enumerate(((PARSE,), (PARSE, BUILD))):
        serve(traffic, (at * SECONDS, (at + 1) * SECONDS), [View("GET /x", 1, work), *OTHERS], version=str(at))
        report_packages(traffic, at * SECONDS, {"api": f"{at}.0"}, version=str(at))
    traffic.profiles = [profile for profile in traffic.profiles if not profile[0][0][1].startswith("call")]
    sides = (traffic.selection(f'{{version="{release}"}}', (0, 1200)) for release in "01")

    result = comparison_document(PerCallComparer(*traffic.stored()).compare(*sides, 0.01).value, CPU, 0.01)

    assert result["sentence"].startswith("api 0.0 → 1.0: get_fields is new: ")


@pytest.mark.parametrize(
    ("file", "expected"),
    [
        ("/app/trust.py", "The CPU time grew most in module trust (trust.py:2)."),
        (
            "/env/site-packages/tls/trust.py",
            "The CPU time grew most in module job (job.py:2), which imports tls.trust.",
        ),
    ],
)
def test_a_slower_import_of_a_short_script_is_told_from_one_that_moved(file: str, expected: str) -> None:
    def imports(line: int, *frames: Frame) -> tuple[Frame, ...]:
        return ("<module>", "/app/job.py", line), ("_find_and_load", "<frozen importlib._bootstrap>", 1), *frames

    codec, finder = ("<module>", "/env/site-packages/codec.py", 2), ("find", "/env/site-packages/loader.py", 2)
    costs_ms = {
        "1": {imports(1, codec): 30},
        "2": {imports(1, finder, codec): 30, imports(2, ("<module>", file, 2)): 60},
    }
    scripts = {version: runs(version, [sum(stacks.values()) / 1000] * 3) for version, stacks in costs_ms.items()}
    for version, script in scripts.items():
        for samples in (samples for (kind, _), samples in script.profiles.items() if kind in (CPU, BACKLOG_CPU)):
            [(_, labels)] = samples
            samples.clear()
            samples.update({(stack, labels): ms * 10**6 for stack, ms in costs_ms[version].items()})

    assert compared(*scripts.values())["sentence"] == f"job.py takes 90 ms of CPU per run, was 30. {expected}"


def test_an_import_is_named_by_its_module() -> None:
    load = "importlib:_find_and_load importlib:_call_with_frames_removed"
    importing = Work("quote", 9, 40, below=f"{load} client/__init__:<module> {load} client/trust:<module>")

    sentence = verdict([SEND], [SEND, importing])["sentence"]

    assert "quote (views.py:9), which imports client. module client.trust adds " in sentence


def test_a_wait_is_named_by_the_library_above_asyncio() -> None:
    wait = replace(RECEIVE, below="client:get client:receive asyncio:readline asyncio:_wait_for_data")

    result = verdict([SEND, wait], [SEND, replace(wait, wait_ms=200)])

    assert result["handlers"][0]["cause"]["deepest"]["function"] == "receive"
