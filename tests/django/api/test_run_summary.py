"""The summary of `phlare run` has the rows of `phlare lines`, for generated uploads of the profiler."""

import json
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest

from phlareweb.agent import schemas
from phlareweb.agent.delivery.call_profiles import CallTotals
from phlareweb.agent.delivery.pprof import encode_pprof, encode_push_request
from phlareweb.agent.delivery.profiles import LabelPairs, ProcessProfile, Stack
from phlareweb.cli.run_summary.program_costs import ProgramCosts
from phlareweb.cli.run_summary.tables import SummarySize, summarize
from phlareweb.common.profiles.call_sites import CallSite
from phlareweb.common.text.service_lines import RowText, call_figures, time_row
from tests.support.model.in_process import in_process
from tests.support.site.call_requests import START_MS

pytestmark = pytest.mark.django_db

LIBRARY = "/env/lib/python3.12/site-packages/"
PACKAGES = ("billing",)
HANDLERS = {
    "GET /cart": (("route", "/cart"), ("method", "GET")),
    "GET /cart (Sale)": (("route", "/cart"), ("method", "GET"), ("variant", "Sale")),
    "mail": (("task", "mail"), ("queue", "default")),
    "job.py": (("task", "job.py"), schemas.RUN_KIND),
}
#: Each is the inner part of a stack. None of them shares its leaf with another.
CALLEES: list[Stack] = [
    (
        ("iterencode", "/usr/lib/python3.12/json/encoder.py", 258),
        ("dumps", "/usr/lib/python3.12/json/__init__.py", 231),
    ),
    (("Cursor.execute", f"{LIBRARY}psycopg/cursor.py", 90),),
    (("<module>", f"{LIBRARY}yaml/__init__.py", 2), ("_find_and_load", "<frozen importlib._bootstrap>", 1176)),
    (("route", f"{LIBRARY}router.py", 7), ("Flask.wsgi_app", f"{LIBRARY}flask/app.py", 1500)),
    (),
]
LINES: list[Stack] = [
    (("view", "/app/views.py", 10),),
    (("view.<locals>.<listcomp>", "/app/views.py", 10), ("view", "/app/views.py", 10)),
    (("price", "/app/shop/__init__.py", 4), ("view", "/app/views.py", 12)),
    (("total", f"{LIBRARY}billing/tax.py", 30), ("view", "/app/views.py", 13)),
]


class NoSources:
    def function_at(self, _site: CallSite) -> dict[int, str]:
        return {}


def upload(rng: Random, labels: LabelPairs) -> schemas.SamplesBySchema:
    """Return the profiles of some calls, with uneven costs that need not fit their durations."""
    profiles: schemas.SamplesBySchema = defaultdict(dict)
    is_run, wall_total_ns = schemas.RUN_KIND in labels, 0
    for line in rng.sample(LINES, 3):
        for callee in rng.sample(CALLEES, 2):
            stack, own = (*callee, *line), (*labels, ("thread", "MainThread"))
            wall_ns = round(rng.expovariate(1 / 4e8))
            cpu_ns, wall_total_ns = round(wall_ns * rng.choice([0, 0.3, 1, 3]) * rng.random()), wall_total_ns + wall_ns
            sql = [rng.randint(1, 9), wall_ns // 2] if callee == CALLEES[1] else [0, 0]
            state = rng.choice(["[sleep]", "[runnable]", "[lock]", "[other]"]), "", 0
            profiles[schemas.THREAD_STATES][(state, stack[0]), labels] = [wall_ns]
            if is_run:
                other = ("store (job.py:4)", schemas.MEANWHILE_FILE, 0)
                profiles[schemas.CALL_MEANWHILE][(other, *stack), labels] = [wall_ns // 2]
            if is_run or rng.random() < 0.2:
                profiles[schemas.CALL_BACKLOG][stack, labels] = [wall_ns, cpu_ns, *sql, 0, 0, 0]
                own = own[-1:] if is_run else own + schemas.STILL_RUNNING
            elif sql[0]:
                profiles[schemas.QUERIES][stack, labels] = sql
            elif rng.random() < 0.3:
                profiles[schemas.OUTGOING][(("db:80", "<outgoing>", 0), *stack), labels] = [2, wall_ns // 3, 1]
            profiles[schemas.WALL][stack, own] = [wall_ns, wall_ns // 50_000_000 + 1]
            profiles[schemas.CPU][stack, own] = [cpu_ns, cpu_ns // 10_000_000 + 1]
    if not is_run:
        profiles[schemas.CPU][schemas.BETWEEN_SAMPLES, labels] = [rng.randrange(10**8), 0]
        surplus = [rng.randrange(1, 10**8)]
        profiles[schemas.CPU_SURPLUS] = {(LINES[0], labels): surplus, ((schemas.SURPLUS,), labels): surplus}
    totals, calls = CallTotals(), 1 if is_run else rng.randint(1, 9)
    totals.add(labels, [round(wall_total_ns / calls * rng.uniform(0.8, 1.3)) for _ in range(calls)])
    return profiles | totals.drain()


def generated_profiles(rng: Random) -> Iterator[ProcessProfile]:
    for number, labels in enumerate(3 * list(HANDLERS.values())):
        start_ns = (START_MS + 5000 * number) * 10**6
        for schema, samples in upload(rng, labels).items():
            if samples:
                yield ProcessProfile(schema, start_ns, start_ns + 5 * 10**9, samples)


def comparable(rows: list[RowText]) -> list[RowText]:
    """The summary lists the user's lines first, and has no callers."""
    return sorted(row._replace(details=[text for text in row.details if "called from" not in text]) for row in rows)


@pytest.mark.generated
@pytest.mark.parametrize("seed", range(10))
def test_the_summary_agrees_with_the_server(tmp_path: Path, seed: int) -> None:
    profiles, program = list(generated_profiles(Random(seed))), ProgramCosts()
    series = {"service_name": "shop", "process": "0"}
    times = {"from": START_MS - 1000, "until": START_MS + 100_000}
    for profile in profiles:
        program.add([profile], PACKAGES)
    tables = {table.title: table.rows for table in summarize(program, NoSources(), SummarySize(9, 20, 20)).tables}

    with in_process(tmp_path, times["until"]) as deployment:
        deployment.push(
            encode_push_request(
                (series | {"__name__": profile.schema.name}, encode_pprof(profile, None, PACKAGES))
                for profile in profiles
            )
        )
        for title in HANDLERS:
            document = json.loads(deployment.get("/api/v1/lines", {**times, "service": "shop", "endpoint": title}))
            rows = [time_row(line, document["calls"]["duration_ns"]) for line in document["lines"]]
            figures = call_figures(document["calls"], None).partition(", queries")[0]
            [local] = [rows for heading, rows in tables.items() if heading.startswith(f"{title}: {figures}")]
            assert comparable(local) == comparable(rows) != []
            assert not [caller for line in document["lines"] for caller in line["callers"] if ":10)" in caller["name"]]
