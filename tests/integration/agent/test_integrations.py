"""A call is the whole request or task, in every supported server, framework and queue."""

from __future__ import annotations

import importlib.util
import json
import subprocess
import sys
from collections import Counter
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path

import pytest

from phlareweb.agent.integrations.graphql import MAX_OPERATIONS
from phlareweb.agent.integrations.jobs import MAX_QUEUES
from phlareweb.common.profiles.durations import DurationBucket, DurationHistogram, bucket_bound_ns
from tests.integration.agent.accuracy import share_tolerance
from tests.integration.agent.programs.timed import PAYMENTS, REPORTS
from tests.integration.agent.receiver import PROGRAMS, ProfileReceiver, environment, run
from tests.support.cases import all_for_release_but, for_release
from tests.support.cluster import postgresql
from tests.support.cluster.cluster import ROOT, free_port
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration


def by_leaf(receiver: ProfileReceiver, sample_type: str, **labels: str) -> Counter[str]:
    totals: Counter[str] = Counter()
    for sample in receiver.select(sample_type, **labels):
        totals[sample.functions[0]] += sample.value
    return totals


def wait_for_total(receiver: ProfileReceiver, sample_type: str, total: int, **labels: str) -> None:
    wait_for(lambda: receiver.total(sample_type, **labels) >= total, f"all {sample_type} arrive")


@pytest.mark.parametrize(
    "program",
    all_for_release_but(["django", "django_asgi", "flask", "fastapi", "aiohttp", "celery"], "django_asgi", "flask"),
)
def test_calls_agree_with_a_clock_around_the_application(receiver: ProfileReceiver, program: str) -> None:
    number = "{n}" if program in ("fastapi", "aiohttp") else "<n>"
    report, pay = {"route": f"/v1/report/{number}", "method": "GET"}, {"route": f"/v1/pay/{number}", "method": "POST"}
    failures = {"LookupError": 2, "HTTP 503": 1}
    if program == "celery":
        report, pay, failures = {"task": "report"}, {"task": "pay"}, {"LookupError": 2}

    durations, in_pool_ns = json.loads(receiver.profile([sys.executable, "timed.py", program]).stdout)
    wait_for_total(receiver, "calls", REPORTS, **report)

    assert (receiver.total("calls", **report), receiver.total("calls", **pay)) == (REPORTS, len(PAYMENTS))
    assert by_leaf(receiver, "failures") == by_leaf(receiver, "failures", **pay) == failures
    source = (PROGRAMS / "timed.py").read_text("utf-8").splitlines()
    for failure in receiver.select("failures", "LookupError"):
        assert source[failure.lines[1] - 1].endswith("# the failing line")

    counts, sums = (by_leaf(receiver, kind, __name__="call_durations", **report) for kind in ("calls", "duration"))
    histogram = DurationHistogram(
        {bucket_bound_ns(leaf): DurationBucket(count, sums[leaf]) for leaf, count in counts.items()}
    )
    wall_ns = receiver.total("wall", **report)
    for percent in (50, 95):  # of 100 calls, any value between two neighbours is the percentile
        assert 0.95 * durations[percent - 1] <= histogram.quantile(percent / 100) <= 1.05 * durations[percent]
    assert wall_ns == pytest.approx(sum(durations), rel=0.1)
    tolerance = share_tolerance(receiver.total("samples", __name__="wall", **report))
    assert receiver.total("wall", "in_pool", **report) / wall_ns == pytest.approx(
        in_pool_ns / sum(durations), abs=tolerance
    )
    assert receiver.total("calls", __name__="call_samples", outcome="slow", **report) > 0
    assert receiver.total("calls", __name__="call_samples", outcome="failed", **pay) > 0


@pytest.mark.parametrize(
    "command",
    [
        "gunicorn integrated:plain_wsgi --bind 127.0.0.1:{}",
        "granian integrated:plain_wsgi --interface wsgi --port {}",
        "uvicorn integrated:plain_asgi --lifespan off --port {}",
        *for_release(
            "gunicorn integrated:plain_wsgi --threads 2 --bind 127.0.0.1:{}",
            "gunicorn integrated:plain_wsgi --worker-class gevent --bind 127.0.0.1:{}",
            "gunicorn integrated:plain_asgi --worker-class asgi --asgi-lifespan off --bind 127.0.0.1:{}",
            "integrated gevent_server {}",
            "granian integrated:plain_asgi --interface asginl --port {}",
        ),
    ],
)
def test_an_application_without_a_framework_has_calls_by_method(receiver: ProfileReceiver, command: str) -> None:
    port = free_port()

    def responds(method: str = "GET") -> bool:
        with (
            suppress(ConnectionRefusedError),
            closing(HTTPConnection("127.0.0.1", port, timeout=HANG_SECONDS)) as connection,
        ):
            connection.request(method, "/")
            return connection.getresponse().read() == b"ok"
        return False

    arguments = [*receiver.phlare_run(), sys.executable, "-m", *command.format(port).split()]
    with subprocess.Popen(arguments, cwd=PROGRAMS, env=environment(PHLARE_AGENT_UPLOAD_SECONDS="1")) as server:
        try:
            wait_for(responds, "the server responds")
            assert all(map(responds, ["POST", "PURGE", "MKCOL"]))
            wait_for_total(receiver, "calls", 4)
        finally:
            server.terminate()

    assert by_leaf(receiver, "calls") == {"[no route]": 4}
    assert [receiver.total("calls", method=method) for method in ("GET", "POST", "OTHER")] == [1, 1, 2]
    assert by_leaf(receiver, "failures", method="POST") == {"HTTP 502": 1}


QUIET_DDTRACE = {
    f"DD_{feature}_ENABLED": "false"
    for feature in ("INSTRUMENTATION_TELEMETRY", "REMOTE_CONFIGURATION", "CRASHTRACKING", "SYMBOL_DATABASE_UPLOAD")
}
GRPC = (
    {"/Shop/Get": 5, "/Shop/List": 2, "/Shop/Chat": 1},
    {"gRPC INTERNAL": 1, "gRPC DEADLINE_EXCEEDED": 1, "KeyError": 1, "ValueError": 1},
)
CALLS_AND_FAILURES = {
    "bodies": (
        {"/file": 2, "/broken": 1, "/cancelled": 1, "/batch": 1, "/later": 1, "__main__.bodies.<locals>.send_mail": 1},
        {"EOFError": 1},
    ),
    "own_calls": (
        {"coroutine": 2, "cancelled": 1, "generator": 1, "block": 1, "function": 1, "exit": 1},
        {"ValueError": 1},
    ),
    "rest_extensions": ({"/flask": 2, "/django": 2}, {"KeyError": 1, "Unavailable": 1}),
    "caught_errors": ({"/<status>": 4, "/{status}": 2}, {"KeyError": 1, "OSError": 1, "EOFError": 1}),
    "dramatiq": ({"parse": 3}, {"ValueError": 1}),
    "traced_stream": ({"/export": 1}, {"EOFError": 1}),
    "proxied_stream": ({"[no route]": 1}, {"EOFError": 1}),
    "grpc threads": GRPC,
    "grpc asyncio": GRPC,
}


@pytest.mark.parametrize("program", CALLS_AND_FAILURES)
@pytest.mark.oldest
def test_calls_and_failures_are_exact(receiver: ProfileReceiver, program: str) -> None:
    calls, failures = CALLS_AND_FAILURES[program]

    receiver.profile([sys.executable, "integrated.py", *program.split()], **QUIET_DDTRACE)
    wait_for_total(receiver, "calls", sum(calls.values()))

    assert (by_leaf(receiver, "calls"), by_leaf(receiver, "failures")) == (calls, failures)
    assert receiver.total("calls", call_kind="stream") == calls.get("/Shop/Chat", 0)


def test_celery_queues_have_no_delay_and_are_bounded_in_number(receiver: ProfileReceiver) -> None:
    receiver.profile([sys.executable, "integrated.py", "routing_keys", str(MAX_QUEUES + 1)])
    wait_for_total(receiver, "calls", MAX_QUEUES + 4)

    assert [receiver.total("calls", queue=queue) for queue in ("0.mail", "user.0", "[other]")] == [3, 1, 2]


def test_a_library_that_cannot_be_hooked_is_reported(receiver: ProfileReceiver, tmp_path: Path) -> None:
    for file in ("grpc/__init__.py", "grpc/aio.py"):
        (tmp_path / file).parent.mkdir(exist_ok=True)
        (tmp_path / file).touch()

    done = receiver.profile([sys.executable, "-c", "import grpc.aio"], PYTHONPATH=f"{tmp_path}:{ROOT}")

    assert "this version of grpc is not fully supported: the module grpc._server is missing" in done.stderr
    assert "this version of grpc.aio is not fully supported: AttributeError" in done.stderr


@pytest.mark.oldest
@pytest.mark.release
def test_the_pinned_libraries_are_fully_supported(receiver: ProfileReceiver) -> None:
    modules = "aiohttp.web, asyncpg, celery.signals, django.core.handlers.asgi, dramatiq, fastapi, flask, gevent.pywsgi"
    modules += ", granian.asgi, graphql, grpc._server, gunicorn.workers.sync, psycopg, rq, sqlalchemy, uvicorn"

    assert "supported" not in receiver.profile([sys.executable, "-c", f"import {modules}"]).stderr


def test_opentelemetry_that_is_injected_through_the_path_stays_on(receiver: ProfileReceiver) -> None:
    folder = Path(importlib.util.find_spec("opentelemetry.instrumentation.auto_instrumentation").origin).parent
    code = "from opentelemetry import trace; print(type(trace.get_tracer_provider()).__name__)"
    exporters = {f"OTEL_{signal}_EXPORTER": "none" for signal in ("TRACES", "METRICS", "LOGS")}

    done = receiver.profile([sys.executable, "-c", code], PYTHONPATH=f"{folder}:{ROOT}", **exporters)

    assert done.stdout == "TracerProvider\n"


def test_a_catch_all_route_is_split_by_page_type(receiver: ProfileReceiver, tmp_path: Path) -> None:
    receiver.profile([sys.executable, "integrated.py", "page_types", str(tmp_path)])
    wait_for_total(receiver, "calls", 3)

    assert [receiver.total("calls", variant=page) for page in ("PostPage", "IndexPage")] == [2, 1]


@pytest.mark.release
def test_a_graphql_route_is_split_into_a_bounded_number_of_operations(receiver: ProfileReceiver) -> None:
    done = receiver.profile([sys.executable, "integrated.py", "operations", str(MAX_OPERATIONS)])
    wait_for_total(receiver, "calls", MAX_OPERATIONS + 5, route="/graphql")

    expected = {"Checkout": 2, "cart": 1, "[batch]": 1, "Invalid": 0, "Q0": 1, "[other]": 2}
    assert {name: receiver.total("calls", variant=name) for name in expected} == expected
    assert done.stderr.count("GraphQL operations is reached") == 1


@pytest.mark.parametrize("free_text", ["0", "1"])
def test_only_an_unexpected_exception_of_a_resolver_fails_a_request(receiver: ProfileReceiver, free_text: str) -> None:
    receiver.profile([sys.executable, "integrated.py", "resolver_errors"], PHLARE_AGENT_FREE_TEXT=free_text)
    wait_for_total(receiver, "calls", 4)

    assert receiver.total("failures") == receiver.total("failures", "broken") == 1


def test_own_calls_need_no_profiler() -> None:
    done = run([sys.executable, "integrated.py", "own_calls"])

    assert (done.returncode, done.stderr) == (0, "")


def test_work_after_the_response_is_not_charged_to_the_request(receiver: ProfileReceiver) -> None:
    receiver.profile([sys.executable, "integrated.py", "after_the_response"])
    wait_for_total(receiver, "calls", 2)

    assert by_leaf(receiver, "calls") == {"/signup": 1, "__main__.compute": 1}
    assert receiver.cpu_seconds(route="/signup") < 0.05
    assert receiver.cpu_seconds("compute", task="__main__.compute") == pytest.approx(0.2, rel=0.3)


def test_templates_are_frames_and_statements_are_not_sent_by_default(receiver: ProfileReceiver, tmp_path: Path) -> None:
    receiver.profile([sys.executable, "integrated.py", "templates", str(tmp_path)])
    wait_for_total(receiver, "queries", 8)

    def in_templates(sample_type: str, kind: str) -> int:
        frames = {(f"card.{kind}", 3), (f"list.{kind}", 2)}
        return sum(
            one.value for one in receiver.select(sample_type) if frames <= {*zip(one.functions, one.lines, strict=True)}
        )

    for kind in ("django", "jinja"):
        assert in_templates("queries", kind) == 4
        assert in_templates("cpu", kind) > 0.1e9
    assert "SELECT" not in repr(receiver.samples)


def test_a_failed_statement_is_cut_at_its_first_value(receiver: ProfileReceiver) -> None:
    receiver.profile([sys.executable, "integrated.py", "unescaped_values"], "--sql")
    wait_for_total(receiver, "queries", 2)

    assert by_leaf(receiver, "queries") == {"SELECT ? ...": 2}


def test_the_search_that_sqlite_does_while_rows_are_fetched_is_sql_time(receiver: ProfileReceiver) -> None:
    code = """
import sqlite3, time
numbers = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 1000000) SELECT i FROM n WHERE i < 4"
connection, began_ns = sqlite3.connect(""), time.monotonic_ns()
connection.execute(numbers).fetchall()
print(time.monotonic_ns() - began_ns)
"""
    done = receiver.profile([sys.executable, "-c", code])
    wait_for_total(receiver, "queries", 1)

    assert receiver.total("queries") == 1
    assert receiver.total("duration", __name__="sql") == pytest.approx(int(done.stdout), rel=0.2)


def test_slow_sqlite_queries_count_exactly_among_very_many_quick_ones(receiver: ProfileReceiver) -> None:
    code = """
import sqlite3
slow = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 1000) SELECT sum(i) FROM n"
connection = sqlite3.connect("")
for number in range(100_000):
    connection.execute("SELECT 1" if number % 1000 else slow)
"""
    receiver.profile([sys.executable, "-c", code], "--sql")
    wait_for_total(receiver, "queries", 100_000 - 100)

    assert [count for statement, count in by_leaf(receiver, "queries").items() if "RECURSIVE" in statement] == [100]


def test_sqlite_is_counted_through_its_own_types_and_a_tight_loop_loses_no_events(receiver: ProfileReceiver) -> None:
    loops = 400_000

    done = receiver.profile([sys.executable, "integrated.py", "embedded_database", str(loops)], "--sql")
    wait_for_total(receiver, "queries", loops - 100)

    statements = by_leaf(receiver, "queries")
    assert statements.pop("SELECT ?") == pytest.approx(loops, abs=100)
    assert statements == {
        "CREATE TABLE t (a)": 1,
        "INSERT INTO t VALUES (?)": 2,
        "SELECT a FROM t WHERE a = ?": 1,
        "SELECT a FROM t WHERE a = ...": 1,
        "?": 1,
        "DELETE FROM u WHERE a = ...": 1,
    }
    assert "dropped" not in done.stderr


@pytest.mark.skipif(postgresql.skip_reason() is not None, reason=postgresql.skip_reason() or "")
def test_a_query_counts_once_whether_an_orm_or_the_program_calls_the_driver(receiver: ProfileReceiver) -> None:
    statements = {"SELECT ? AS direct": 4, "SELECT ? AS asyncpg": 3, "SELECT ? AS psycopg2": 3}
    statements |= {"SELECT ? AS orm": 5, "SELECT missing WHERE a = ...": 1, "SELECT pg_sleep(?)": 1}

    with postgresql.running() as databases:
        receiver.profile([sys.executable, "integrated.py", "drivers", databases.direct], "--sql")
    wait_for_total(receiver, "queries", sum(statements.values()))

    assert +by_leaf(receiver, "queries") == statements
    assert receiver.total("duration", mode="pipeline") > 0.5e9
    assert receiver.total("queries", "main") == 6
    server = f"postgresql {databases.direct.rpartition('@')[2].partition('/')[0]}"
    assert by_leaf(receiver, "attempts") == {
        f"{server}: ok": sum(statements.values()) - 1,
        f"{server}: SQLSTATE 42703": 1,
    }
