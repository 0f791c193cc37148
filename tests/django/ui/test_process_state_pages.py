"""The pages, the REST API, ``phlare`` and MCP give the same account of running calls, deaths, memory and runs."""

import random
import re
from dataclasses import replace
from html import unescape
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

import pytest

from phlareweb.common.profiles.call_notes import CallNote, note_frame
from phlareweb.common.profiles.call_types import PROFILER_COST, PROFILER_LOSSES
from phlareweb.common.profiles.process_state import (
    EARLIER_SAMPLE,
    HEAP_PEAK,
    LAST_STACKS,
    RESIDENT,
    WORKER_BUSY,
    WORKER_CAPACITY,
)
from phlareweb.common.text.process_state_lines import death_lines, run_lines, running_lines
from tests.support.findings.simulated_process import MIB, Call, SimulatedProcess, added, at_line, steady
from tests.support.site.page_text import figures, line_rows, text_of
from tests.support.site.process_state_site import END_MS, MARKUP, process, section, site_with

pytestmark = pytest.mark.django_db

REPORT = (("method", "GET"), ("route", f"/{MARKUP}report"))


def test_running_calls_are_shown_with_their_lines_even_if_none_has_finished(tmp_path: Path) -> None:
    report = Call(-20, labels=REPORT, stack=at_line(40, f"{MARKUP}render"))
    first = process(0).serve(-600, 0, [*steady(-600, -300), Call(-200), Call(-100), report])
    second = process(1).serve(-600, 0, [Call(-150, stack=at_line(15)), Call(-5), Call(-500, 450)])
    with site_with(tmp_path, first, second) as site:
        service, document = site.page("/service", service="shop"), site.api("running")
        assert "5 calls at the last upload" in section(service, "running")
        endpoint = site.page("/endpoint", service="shop", **dict(REPORT))
        assert f"views.py:40 in {MARKUP}render 1 call 20 s" in section(endpoint, "running")
        assert "No finished calls" in endpoint
        assert site.tool("running_calls") == list(running_lines(document))
        assert "1 call at the last" in section(site.page("/service", service="shop", until=END_MS - 260_000), "running")
    pay = document["running"][0]
    assert (document["calls"], pay["calls"], pay["stuck"], pay["age_seconds"]) == (5, 4, 3, 200)
    assert [(line["stack"]["line"]["line"], line["calls"]) for line in pay["lines"]] == [(12, 3), (15, 1)]


def test_a_waiting_call_has_its_pid_and_the_holder_of_its_lock(tmp_path: Path) -> None:
    notes = {
        CallNote.PID: 4711,
        CallNote.LOCK_HOLDER: f"GET /{MARKUP}export",
        CallNote.LOCK_SECONDS: 120,
        CallNote.LOCK_TAKEN_IN: "refresh (cache.py:3)",
    }
    waiting = Call(-100, stack=(*(note_frame(*note) for note in notes.items()), *at_line(12)))
    invalid = Call(-20, labels=REPORT, stack=(added("[pid: many]"), added("[lock holder: x]"), *at_line(40)))
    with site_with(tmp_path, process(0).serve(-600, 0, [*steady(-600, -300), waiting, invalid])) as site:
        panel, document = section(site.page("/service", service="shop"), "running"), site.api("running")

    sentence = f"The call waits for a lock that GET /{MARKUP}export has held for 120 s, taken in refresh (cache.py:3)."
    assert f"(pid 4711) {sentence}" in panel
    assert f"    {sentence}" in running_lines(document)
    (line,), (other,) = (calls["lines"] for calls in document["running"])
    assert (line["pid"], line["lock"]["held_seconds"], other["pid"], other["lock"]) == (4711, 120, None, None)
    assert [frame["function"] for frame in line["stack"]["frames"]] == ["acquire", "pay", "handle"]


def test_the_service_page_sums_the_cost_of_the_profiler(tmp_path: Path) -> None:
    senders = [process(number).serve(-600, 0, steady(-600, 0)) for number in (0, 1)]
    for sender, at, program_seconds in zip(senders, (-500, -100), (10, 90), strict=True):
        for frame, seconds in (("[program]", program_seconds), ("[sampler threads]", 0.3), ("[uploader]", 0.7)):
            sender.send(PROFILER_COST, at, (added(frame),), seconds * 10**9)
    with site_with(tmp_path, *senders) as site:
        cost = section(site.page("/service", service="shop"), "profiler-cost")
    assert "2.0 s of CPU time, which adds 2.0 % to the service's (threads 0.6 %, uploader 1.4 %). This leaves" in cost


def test_the_service_page_says_what_the_profiler_has_lost(tmp_path: Path) -> None:
    sender, killed = process(0).serve(-600, 0, steady(-600, 0)), "the uploader process was killed"
    for at, cause, values in ((-500, killed, (1, 1, 22 * 10**9)), (-400, killed, (1,)), (-100, "it was full", (3, 2))):
        for kind, value in zip(PROFILER_LOSSES, values, strict=False):
            sender.send(kind, at, (added(cause),), value)
    with site_with(tmp_path, sender) as site:
        text = section(site.page("/service", service="shop"), "losses")
    assert f"3 uploads with 2 runs, because it was full; 2 gaps of at least 22 s with 1 run, because {killed}" in text


def test_every_view_says_that_a_stack_is_from_before_the_crash(tmp_path: Path) -> None:
    call = Call(-310, stack=(*at_line(40, "render"), added(EARLIER_SAMPLE)))
    with site_with(tmp_path, process(1).serve(-600, -300, [call], "signal SIGSEGV")) as site:
        overview, tab = site.page("/service", service="shop"), site.page("/service", service="shop", tab="deaths")
        document = site.api("deaths")

    assert "render (views.py:40) sampled before the crash" in section(overview, "deaths")
    assert "The line of the crash is unknown." in section(tab, "death")
    assert document["deaths"][0]["stack"]["is_earlier_sample"]
    assert "  crashed at an unknown line; last sampled in render (/app/views.py:40)" in death_lines(document)


def test_a_death_is_shown_with_its_calls_threads_and_last_memory(tmp_path: Path) -> None:
    calls = [*steady(-900, -700), Call(-630, labels=REPORT, stack=at_line(40, "render")), Call(-610), Call(-604)]
    dying = process(1).serve(-900, -600, calls, "out of memory")
    dying.send(LAST_STACKS, -600, (*at_line(9, "heartbeat"), added("out of memory")), 2)
    for at, size in ((-630, 10), (-600, 400), (-570, 1)):  # the last is of its replacement
        dying.send(HEAP_PEAK, at, at_line(5, f"{MARKUP}load"), size * MIB)
    dying.serve(-590, -300, [Call(-310)], "signal SIGSEGV")
    master = process(0).serve(-900, 0, [])
    for at in range(-900, 1, 30):
        master.report_cgroup(at, 256, 512)
    with site_with(tmp_path, master, dying) as site:
        overview = site.page("/service", service="shop")
        assert "out of memory web-1 (process=1) GET /<i>report render (views.py:40)" in section(overview, "deaths")
        assert figures(site.page("/service", service="shop", tab="deaths"))["cause"] == "signal SIGSEGV"
        older = re.findall(r"death=([\w-]+)", unescape(overview))[1]
        death = site.page("/service", service="shop", tab="deaths", death=older)
        assert figures(death) == {
            "cause": "out of memory",
            "interrupted": "3",
            "resident": "100 MiB",
            "limit": "512 MiB",
        }
        for text in ("load views.py:5 400 MiB", "2 calls, on average for 7 s", "heartbeat (views.py:9) 2 threads"):
            assert text in section(death, "death")
        failures = section(site.page("/endpoint", service="shop", **dict(REPORT)), "failures")
        assert "process ended: out of memory views.py:40 in render 1 call" in failures
        assert "after it had run for 30 s" in failures
        memory = site.page("/service", service="shop", tab="memory")
        assert figures(memory) == {"share": "50.0 %", "cgroup": "256 MiB", "limit": "512 MiB"}
        assert re.match(
            r"Peak of one process: 400 MiB web-1 \(process=1\) .* <i>load views.py:5 400", section(memory, "peak")
        )
        document = site.api("deaths")
        assert site.tool("process_deaths") == list(death_lines(document))
    assert [(entry["id"] == older, entry["running_calls"]) for entry in document["deaths"]] == [(False, 1), (True, 3)]


@pytest.mark.parametrize("seed", range(3))
def test_the_peak_is_the_largest_whole_upload_of_one_process(tmp_path: Path, seed: int) -> None:
    rng, mapped_mib, uploads = random.Random(seed), 9, []
    senders = [process(number).serve(-300, 0, []) for number in range(3)]
    for number, sender in enumerate(senders):
        for at in range(-270, 0, 30):
            parts = rng.sample([(), REPORT, (("thread", "pool"),), (*REPORT, ("thread", "main"))], rng.randint(1, 4))
            sizes_mib = [rng.uniform(1, 200) for _ in parts]
            for labels, size_mib in zip(parts, sizes_mib, strict=True):
                sender.send(HEAP_PEAK, at, at_line(5, "load"), size_mib * MIB, labels)
            sender.send(RESIDENT, at, (added("[mapped files]"),), mapped_mib * MIB)
            uploads.append((sum(sizes_mib), number))
    with site_with(tmp_path, *senders) as site:
        peak = section(site.page("/service", service="shop", tab="memory"), "peak")
    heap_mib, number = max(uploads)
    assert peak.startswith(f"Peak of one process: {heap_mib + mapped_mib:.0f} MiB web-1 (process={number}) ")
    assert f"load views.py:5 {heap_mib:.0f} MiB [mapped files] 9" in peak


def test_any_run_can_be_the_baseline_of_a_run(tmp_path: Path) -> None:
    script = process(0, "nightly").run(-1800, 10, 2).run(-1200, 39, 5).run(-600, 40, 6)
    with site_with(tmp_path, script) as site:
        default = site.page("/service", service="nightly")
        assert 'id="baseline"' not in default
        [link] = re.findall(r'href="([^"]+)">Use as baseline', default)
        page = site.page("/service", **dict(parse_qsl(urlsplit(unescape(link)).query)))
        assert "10 s in the baseline" in section(page, "run")
        assert line_rows(page)[0] == "<module> job.py:7 waiting 34 s Baseline: 8 s +26 s"
        assert "The baseline run in this link was not found" in site.page("/service", service="nightly", base_run="1-0")
        last, _, first = re.findall(r"; id (\S+)", "\n".join(site.tool("script_runs")))
        assert "6 s (was 5 s) <module> (job.py:3)" in str(site.tool("endpoint_lines", service="nightly", run=last))
        lines = site.tool("endpoint_lines", service="nightly", run=last, base=first)
        assert "34 s (was 8 s) <module> (job.py:7)" in str(lines)
        assert "No run has the id 1-0" in site.tool("endpoint_lines", service="nightly", run="1-0")[0]


def test_the_page_of_a_script_shows_its_last_run_beside_that_of_the_night_before(tmp_path: Path) -> None:
    script = process(0, "nightly").run(-80_000, 10, 2).run(-600, 40, 6, f"{MARKUP}Error")
    with site_with(tmp_path, script) as site:
        page, document = site.page("/service", service="nightly"), site.api("runs")
        assert site.tool("script_runs") == list(run_lines(document))
        assert "Most expensive lines" in site.page("/service", service="nightly", tab="overview")
    outcome = f"{MARKUP}Error, exit status 1"
    assert figures(page) == {"outcome": outcome, "duration": "40 s", "cpu": "6 s", "queries": "–", "peak": "50 MiB"}
    assert "10 s before" in section(page, "run")
    assert line_rows(page) == [
        "<module> job.py:7 waiting 34 s Previous: 8 s +26 s",
        "<module> job.py:3 CPU 6 s Previous: 2 s +4 s",
    ]
    assert f"/explore?from={END_MS - 560_000}&until={END_MS - 559_999}&" in unescape(page)
    [run] = document["runs"]
    assert (run["start_ms"], run["outcome"], run["cpu_ns"], document["failed"]) == (END_MS - 600_000, outcome, 6e9, 1)


def test_busy_workers_are_weighted_by_capacity_and_shown_only_where_it_is_known(tmp_path: Path) -> None:
    senders = [process(2, "async").serve(-600, 0, steady(-600, 0))]
    for number, (workers, busy_seconds) in enumerate([(1, 30), (3, 15)]):
        senders.append(sender := process(number).serve(-600, 0, steady(-600, 0)))
        for at in range(-600, 0, 30):
            sender.send(WORKER_CAPACITY, at, (added(str(workers)),), workers * 30e9, (("worker_pool", "web"),))
            sender.send(WORKER_BUSY, at, (added("POST /pay"),), busy_seconds * 1e9, (("worker_pool", "web"),))
    with site_with(tmp_path, *senders) as site:
        assert "Workers busy 37.5 %" in text_of(site.page("/service", service="shop"))
        assert "Workers busy" not in site.page("/service", service="async")


def test_only_a_tab_that_depends_on_the_release_offers_a_choice_of_one(tmp_path: Path) -> None:
    senders = [
        SimulatedProcess((("service_name", "shop"), ("version", version)), END_MS, 30).serve(
            start, start + 240, steady(start, start + 240), "signal SIGSEGV"
        )
        for version, start in (("1", -600), ("2", -300))
    ]
    with site_with(tmp_path, *senders) as site:
        pages = {tab: site.page("/service", service="shop", tab=tab) for tab in ("overview", "deaths", "checks")}
    assert [tab for tab, page in pages.items() if 'name="release"' in page] == ["overview"]


@pytest.mark.slow
def test_a_link_to_a_run_or_death_opens_that_one_or_says_that_it_cannot(tmp_path: Path) -> None:
    script = process(0, "job").run(-900, 5, 1, "KeyError").run(-100, 7, 1)
    first, second = (
        process(1).serve(-900, -800, [], "signal SIGSEGV"),
        process(2).serve(-600, -300, [], "signal SIGABRT"),
    )
    with site_with(tmp_path, script, first, second, process(3).serve(-900, 0, [])) as site:
        for service, tab, name, oldest, latest in (
            ("job", "runs", "run", "KeyError", "exit status 0"),
            ("shop", "deaths", "death", "SIGSEGV", "SIGABRT"),
        ):
            linked = {"service": service, "tab": tab, name: site.api(tab)[tab][-1]["id"]}
            inside, outside = (
                site.page("/service", **linked),
                site.page("/service", **linked, **{"from": END_MS - 700_000}),
            )
            assert oldest in section(inside, name)
            assert "in this link" not in inside
            assert oldest in section(outside, name)
            assert f"The {name} in this link is outside the time range." in outside
            for unknown in (f"{END_MS - 5}-abcdef", "9" * 30, MARKUP):
                page = site.page("/service", **linked | {name: unknown})
                assert latest in section(page, name)
                assert f"The {name} in this link was not found" in page


@pytest.mark.parametrize("times", [{}, {"until": "now"}], ids=["a fixed end", "the last minutes"])
def test_the_home_page_has_the_totals_of_a_script_that_ran_too_briefly_for_rates(
    tmp_path: Path, times: dict[str, str]
) -> None:
    with site_with(tmp_path, replace(process(0, "nightly"), interval=3).run(-40, 3, 2)) as site:
        row = text_of(site.page("/overview", **times).partition('<tr data-text="nightly')[2].partition("</tr>")[0])
    assert re.findall(r"total (\d+(?: s)?)", row) == ["1", "2 s"]


def test_a_page_states_the_range_that_it_has_read_so_that_a_shared_link_has_the_same_figures(tmp_path: Path) -> None:
    with site_with(tmp_path, process(0).serve(-600, 0, steady(-600, 0))) as site:
        moving = site.page("/service", service="shop", **{"from": "now-303s", "until": "now"})
        [times] = re.findall(r'id="shown-range"\s+data-from="(\d+)"\s+data-until="(\d+)"', moving)
        shared = site.page("/service", service="shop", **dict(zip(("from", "until"), times, strict=True)))
    assert times[0] == str(END_MS - 300_000)
    assert figures(shared) == figures(moving)
