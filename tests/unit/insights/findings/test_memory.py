"""Memory findings: the detector on simulated services, and the finding through a real querier."""

import re
from collections.abc import Callable
from urllib.parse import parse_qs, urlsplit

import pytest

from ingest.insights.findings.findings import Finding
from ingest.insights.findings.kinds import FindingKind
from ingest.insights.findings.memory import MemoryCheck, check_memory
from ingest.insights.findings.scope import CheckResult, CheckScope, ServiceInventory
from ingest.profiles.limits import Limits
from phlareweb.agent.config import AgentConfig
from phlareweb.common.profiles.call_types import PACKAGES
from phlareweb.common.time_units import NS_PER_HOUR
from tests.support.findings.checks import sources_of
from tests.support.findings.memory_scenarios import HEALTHY, LEAKING, MIB, simulate
from tests.support.findings.tenant import CPU, HEAP, Tenant
from tests.support.querying.memory_sources import NOW_MS, TENANT

SEEDS = 8


@pytest.mark.parametrize("name", HEALTHY)
def test_a_healthy_service_has_no_leak(name: str) -> None:
    assert sum(bool(simulate(HEALTHY[name], seed).leaks()) for seed in range(1, SEEDS + 1)) == 0


@pytest.mark.parametrize("name", LEAKING)
def test_a_leak_is_found_and_quoted_with_measured_values(name: str) -> None:
    services = [simulate(LEAKING[name], seed) for seed in range(1, SEEDS + 1)]
    found = [(one, leaks[0]) for one in services if (leaks := one.leaks())]
    assert len(found) >= SEEDS - 1
    for service, leak in found:
        [series] = (one for one in service.processes if one.labels == leak.labels)
        measured = dict(zip(series.times_ms.tolist(), series.values.tolist(), strict=True))
        assert (measured[leak.growth.start_ms], measured[leak.growth.end_ms]) == (leak.growth.before, leak.growth.after)


def add(tenant: Tenant, minutes_ago: range, leaked_mib: Callable[[int], float], **labels: str) -> None:
    for ago in minutes_ago:
        stacks = {"main;load_config": 160 * MIB, "main;remember": leaked_mib(ago) * MIB + 1}
        tenant.add(HEAP, ago, stacks, -60 * minutes_ago.step, **labels)


def memory_finding(tenant: Tenant) -> tuple[Finding, dict[str, list[str]]]:
    [found] = (one for one in tenant.findings() if one.kind is FindingKind.MEMORY)
    assert parse_qs(urlsplit(found.path).query)["tab"] == ["memory"]
    return found, parse_qs(urlsplit(found.more[-1].path).query)


def test_one_pod_of_six_that_leaks_8_mib_per_minute_is_named_within_the_hour() -> None:
    tenant = Tenant()
    for pod in range(5):
        add(tenant, range(120, 0, -1), lambda _: 0, pod=f"web-{pod}")
    add(tenant, range(120, 0, -1), lambda ago: 8 * max(56 - ago, 0), pod="web-5")
    found, link = memory_finding(tenant)
    assert found.text.startswith("Memory of web-5 (shop) only grows: from 1")
    assert found.text.endswith(" minutes. remember allocates most of the added memory.")
    assert (link["query"], link["fn"]) == (['{pod="web-5", service_name="shop"}'], ["remember"])


@pytest.mark.parametrize(
    ("config", "options"),
    [
        (AgentConfig(), ["--memory", "--native-memory"]),
        (AgentConfig(memory=True), ["--native-memory"]),
        (AgentConfig(memory=True, native_memory=True), []),
        (None, []),  # another profiler
    ],
)
def test_growth_without_a_line_names_the_options_that_are_missing(
    config: AgentConfig | None, options: list[str]
) -> None:
    tenant = Tenant()
    for ago in range(120, 0, -1):
        tenant.add(HEAP, ago, {"[resident memory without a stack]": (160 + 8 * max(56 - ago, 0)) * MIB}, process="2")
        if config and ago % 10 == 0:
            tenant.add(PACKAGES, ago, {f"[profiler] {config.description}": 1}, process="0")
    found = MemoryCheck(tenant.querier(), TENANT, (), NOW_MS, "shop").finding(HEAP)
    assert found is not None
    assert (found.cause, re.findall(r"--[\w-]+", found.advice)) == ("", options)


@pytest.mark.parametrize(
    ("minutes_ago", "pushed_seconds_ago", "is_repeated"),
    [
        pytest.param(range(58, 30, -1), 2, True, id="half of a history"),
        pytest.param(range(58, 0, -1), 2, False, id="live"),
        pytest.param(range(58, 30, -1), 1800, False, id="stopped"),
        pytest.param(range(170, 30, -1), 2, False, id="slow clock"),
    ],
)
def test_the_check_does_not_pause_while_a_history_arrives(
    minutes_ago: range, pushed_seconds_ago: int, is_repeated: bool
) -> None:
    tenant = Tenant()
    add(tenant, minutes_ago, lambda _: 0)
    sources = sources_of(tenant.querier(), last_pushes_ms=lambda: {"shop": NOW_MS - 1000 * pushed_seconds_ago})
    scope = CheckScope(sources, NOW_MS, "shop", ServiceInventory({HEAP.id}))
    assert check_memory(scope, CheckResult()).is_urgent == is_repeated


def test_a_short_lookback_limit_leaves_the_recent_profiles_to_check() -> None:
    tenant = Tenant()
    add(tenant, range(300, 0, -1), lambda ago: 8 * max(56 - ago, 0))
    tenant.querier()
    querier = tenant.sources.querier(Limits(max_query_lookback_ns=2 * NS_PER_HOUR))
    found = MemoryCheck(querier, TENANT, (), NOW_MS, "shop").finding(HEAP)
    assert found is not None
    assert found.text.startswith("Memory of shop only grows")


def test_a_restart_loop_is_followed_across_pod_names() -> None:
    tenant = Tenant()
    for pod, start in enumerate((500, 320, 140)):
        add(
            tenant, range(start, max(start - 180, 0), -10), lambda ago, start=start: 3 * (start - ago), pod=f"web-{pod}"
        )
    found, link = memory_finding(tenant)
    assert found.text.startswith("Memory of web-2 (shop) grows until the process restarts: 2 times in 8.")
    assert "it grew from 160 MiB to 670 MiB in 2.8 hours" in found.text
    assert (link["query"], link["fn"]) == (['{service_name="shop"}'], ["remember"])


@pytest.mark.parametrize(("added_cores_per_hour", "findings"), [(0, 1), (0.5, 0)])
def test_growth_is_no_leak_if_the_cpu_usage_explains_it(added_cores_per_hour: float, findings: int) -> None:
    tenant = Tenant()
    add(tenant, range(600, 0, -10), lambda ago: max(300 - ago, 0), pod="web")
    for ago in range(600, 0, -10):
        tenant.add(CPU, ago, {"main": 600e9 * (1 + added_cores_per_hour * max(300 - ago, 0) / 60)}, 600, pod="web")
    assert len(tenant.findings()) == findings
