"""An opened row of the endpoint page shows its callers, what grew below it, and the upgrade behind that."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from ingest.profiles.stacks.columns import Labels
from tests.support.model.in_process import in_process
from tests.support.profiles.pprof_model import Frame, Profile, Sample
from tests.support.singletons import override
from tests.support.site.call_requests import START_MS, push
from tests.support.site.fakes import FixedInbox
from tests.support.site.page_text import html_of, line_rows, open_row, text_of
from tests.support.site.service_uploads import END_MS, MS, SERVER, GetPage, Stacks, bucket, uploads

pytestmark = pytest.mark.django_db

QUOTE = {"route": "/quote", "method": "GET"}
CLIENT, FOLDER = "<i>client", "/env/site-packages/client"
GET, CONNECT, SEND = (("get", f"{FOLDER}/api.py", 1), ("connect", f"{FOLDER}/a.py", 2), ("send", f"{FOLDER}/a.py", 3))
LOAD = ("load_certificates", "/env/site-packages/tls/trust.py", 9)


def fetch(caller: int, *callees: Frame) -> tuple[Frame, ...]:
    return SERVER, ("quote", "/app/views.py", caller), ("fetch", "/app/views.py", 4), GET, *callees


def minute(load_ms: int, retry_ms: int) -> Stacks:
    """Ten calls. The helper's smaller caller is the one that loads certificates."""
    lines = {fetch(6, CONNECT, LOAD): load_ms, fetch(7, SEND): 100, (SERVER, ("quote", "/app/views.py", 9)): retry_ms}
    samples = [(stack, (10 * ms * MS,)) for stack, ms in lines.items() if ms]
    calls = (10, 10 * sum(lines.values()) * MS)
    return {
        "calls": [((("/quote", "", 0),), calls)],
        "call_durations": [((bucket(sum(lines.values())),), calls)],
        "process_cpu": samples,
        "wall": samples,
    }


def packages(at: int, release: str) -> tuple[Labels, bytes]:
    samples = [Sample(((f"{name} {release}.0", path, 0),), (1,)) for name, path in ((CLIENT, FOLDER), ("orm", "/orm"))]
    profile = Profile(samples, (("packages", "count"),), ("", ""), time_ns=(START_MS + 60_000 * at + 1) * MS)
    return (("__name__", "packages"), ("service_name", "shop"), ("version", release)), profile.encode()


@pytest.fixture
def page(tmp_path: Path) -> Iterator[GetPage]:
    profiles = [packages(40, "1"), packages(50, "2")]
    for at in range(40, 50):
        profiles += uploads(minute(10, 5), at, QUOTE, version="1")
        slow = {"call_samples": [((bucket(160), *fetch(7, SEND)), (160 * MS + at * MS // 10, 0, 1))]}
        profiles += uploads(minute(60, 0), at + 10, QUOTE, version="2")
        profiles += uploads(minute(0, 0), at, QUOTE, version="1", service_name="prices")
        profiles += uploads(minute(200, 0), at + 10, QUOTE, version="2", service_name="prices")
        profiles += uploads(slow, at + 10, QUOTE | {"span_id": f"{at:016x}"}, version="2")
    with in_process(tmp_path, END_MS) as deployment, override(inbox=FixedInbox()):
        push(deployment, profiles)

        def get(path: str, **parameters: str) -> str:
            html = html_of(deployment.get(path, {"from": START_MS, "until": END_MS, "service": "shop", **parameters}))
            assert CLIENT not in html
            return html

        yield get


def test_a_row_shows_its_callers_and_its_growth_beside_the_baseline(page: GetPage) -> None:
    html = page("/endpoint", **QUOTE)

    row = open_row(html)
    assert f"views.py:4 {CLIENT} 1.0 → 2.0 " in row
    assert "By caller 2 1 quote views.py:6 60 ms 10 ms quote views.py:7 100 ms 100 ms" in row
    assert "called from" not in row
    assert "first 2 1 get client 160 ms 110 ms connect client 60 ms 10 ms load_certificates tls 60 ms 10 ms" in row
    assert "Innermost functions 2 1 send client 100 ms 100 ms load_certificates tls 60 ms 10 ms" in row
    assert "views.py:9 (no samples in 2)" in line_rows(html)[1]
    assert f"Changed versions: {CLIENT} 1.0 → 2.0, orm 1.0 → 2.0." in text_of(html)


def test_the_row_of_an_innermost_function_shows_the_calls_that_it_grew_in(page: GetPage) -> None:
    row = open_row(page("/endpoint", **QUOTE, code="all"))

    assert row.startswith("load_certificates trust.py:9")
    assert "outermost first 2 1 get client 60 ms 10 ms load_certificates tls 60 ms 10 ms" in row


def test_a_new_row_names_the_caller_that_grew_most_in_the_whole_table(page: GetPage) -> None:
    row = open_row(page("/endpoint", **QUOTE, code="all", service="prices"))

    assert row.startswith("load_certificates trust.py:9")
    assert "connect client 200 ms" in row


def test_a_release_lists_its_upgrades_and_marks_the_one_with_the_added_cost(page: GetPage) -> None:
    text = text_of(page("/service", tab="releases"))

    assert f"{CLIENT} 1.0 → 2.0: connect adds 50 ms of CPU per request, mostly in load_certificates (tls)." in text
    assert f"{CLIENT} has the added cost 2.0 1.0 orm 2.0 1.0" in text


def test_the_slowest_percent_of_similar_calls_is_one_percent(page: GetPage) -> None:
    html = page("/endpoint", **QUOTE, show="slow")

    assert "mean of 1 recorded call " in html
    assert "waiting ~165 ms" in line_rows(html)[0]
