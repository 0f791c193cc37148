"""Paging does not change a query's result, and bounds the number of samples in memory."""

import random
import threading
from dataclasses import dataclass, field

import numpy as np
import pytest

from ingest.profiles.labels.selector import matchers_to_json
from ingest.promql.evaluate import Evaluator, Range, Settings
from ingest.promql.parser import parse
from ingest.promql.series import QueryError, TooManySamplesError
from ingest.querier import samples as querying
from ingest.querier.samples import StoredSamples
from ingest.querier.types import MissingSource, QueryResult, SourceReport, UnavailableError, accepting_gaps
from ingest.query_executor import samples as reading
from ingest.query_executor import slices
from ingest.query_executor.messages import BlockRef, ReadRequest, decode_request, encode_request
from ingest.scheduling.account import QueryAccount, reserve_memory
from ingest.scheduling.cancellation import reading_while
from ingest.scheduling.memory_pool import MemoryPool
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity
from ingest.storage.metrics import block as blocks
from ingest.storage.metrics.block import SampleBlock, write_samples
from ingest.storage.metrics.head import SampleHead
from ingest.storage.metrics.record import SampleRecord
from tests.support.waiting import HANG_SECONDS
from tests.support.writing.remote_write import named

MINUTE_MS, DAY_MS = 60_000, 6_000_000  # a day of a hundred minutes
DAYS, PODS, PAGE = 5, 60, 4000
EVERY_MINUTE, HOURLY = (Range(10 * MINUTE_MS, DAYS * DAY_MS, step * MINUTE_MS) for step in (1, 60))
AT_THE_END = Range(DAYS * DAY_MS, DAYS * DAY_MS)


def day(number: int):
    """Counters of pods that come and go, in an order that is not that of blocks."""
    chance = random.Random(number)
    times = range(number * DAY_MS + 7000, (number + 1) * DAY_MS, MINUTE_MS)
    names = [f"x_total;a={pod};job=j{pod % 7}" for pod in chance.sample(range(PODS), PODS - 5)]
    return named({name: [(t, t / 1000 * len(name) + chance.random()) for t in times] for name in names})


@pytest.fixture(scope="module")
def parts(tmp_path_factory):
    """Blocks by ULID, and a head that duplicates the last block, as on an ingester."""
    folder, found = tmp_path_factory.mktemp("blocks"), {}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(blocks, "ROW_GROUP_SAMPLES", 300)
        for number in range(DAYS):
            ulid = f"01{number:024d}"
            write_samples(day(number), BlockIdentity(ulid, "a", "ingester-1", 7), folder)
            found[ulid] = SampleBlock(Block.open(folder / ulid), caches_series=True)
    head = SampleHead(f"02{0:024d}", "a", "ingester-2", 7)
    head.append(SampleRecord("a", day(DAYS - 1)))
    return found, head


@dataclass
class Sources:
    """An ingester and the block workers, as a querier sees them."""

    blocks: dict
    head: SampleHead
    sent: list[int] = field(default_factory=list)  #: the number of samples in the replies to each request

    def samples(self, selection, op, _names, page):
        refs = [BlockRef(ulid, "a", "", slices.SLICE_BYTES) for ulid in self.blocks]
        range_ns = selection.start_ms * 10**6, (selection.end_ms + 1) * 10**6
        request = ReadRequest(op, "a", matchers_to_json(selection.conditions), *range_ns, blocks=refs, page=page)
        request = decode_request(encode_request(request))
        of_bucket = [
            reading.execute_sample_read(one, [self.blocks[ref.part_id] for ref in one.blocks], [])
            for one in slices.split_request(request)
        ]
        replies = reading.execute_sample_read(request, [self.head], []), slices.join_replies(of_bucket)
        self.sent.append(sum(reply.rows for reply in replies))
        return QueryResult(replies, SourceReport((), (), True), 0)


class AtOnce:
    """The same series without pages."""

    def __init__(self, sources: Sources) -> None:
        self.select = StoredSamples(lambda: sources, ("a",)).select


def result(source, text: str, when: Range, *more):
    found = Evaluator(source, when, *more).evaluate(parse(text))
    rows = np.where(found.present, found.values, -1.0).tolist()
    return {labels: row for labels, row, there in zip(found.labels, rows, found.present, strict=True) if there.any()}


@pytest.fixture
def small_pages(monkeypatch):
    monkeypatch.setattr(querying, "PAGE_SAMPLES", PAGE)
    monkeypatch.setattr(reading, "_RUN_WEIGHT", 100)


@pytest.mark.generated
@pytest.mark.usefixtures("small_pages")
@pytest.mark.parametrize(
    ("text", "when"),
    [
        ("sum by (job) (rate(x_total[5m]))", EVERY_MINUTE),
        ("sum by (job) (rate(x_total[25m] offset 3m))", HOURLY),
        ("sum(increase(x_total[500m]))", AT_THE_END),
        ("count without (a) (x_total)", EVERY_MINUTE),
        ("max(x_total) - min((x_total)) + group(x_total)", EVERY_MINUTE),
        ('avg by (job) (delta(x_total{job!="j1"}[9m]))', EVERY_MINUTE),
        ("topk(3, quantile_over_time(0.5, x_total[30m]))", HOURLY),
        ("timestamp(x_total) or absent_over_time(x_total[2m])", EVERY_MINUTE),
    ],
)
def test_paging_does_not_change_the_result(parts, text, when):
    expected, sources = result(AtOnce(Sources(*parts)), text, when), Sources(*parts)

    found = result(StoredSamples(lambda: sources, ("a",)), text, when)

    assert found == {labels: pytest.approx(row, rel=1e-12) for labels, row in expected.items()}
    assert len(sources.sent) > 3
    assert max(sources.sent) <= 1.5 * PAGE


@pytest.mark.usefixtures("small_pages")
def test_two_pages_are_read_ahead_and_no_more(parts):
    replied = threading.Semaphore(0)

    class Reporting(Sources):
        def samples(self, *arguments):
            result = super().samples(*arguments)
            replied.release()
            return result

    sources = Reporting(*parts)
    pages = StoredSamples(lambda: sources, ("a",)).pages([[]], 0, DAYS * DAY_MS, MINUTE_MS, MINUTE_MS)

    next(pages)

    assert all(replied.acquire(timeout=HANG_SECONDS) for _ in ("weights", "the page", "the next", "the one after"))
    pages.close()
    assert len(sources.sent) == 4


@pytest.mark.usefixtures("small_pages")
def test_pages_that_arrive_after_their_query_has_failed_leave_no_memory_reserved(parts):
    pool, has_failed, replied = MemoryPool(1 << 30), threading.Event(), threading.Semaphore(0)

    class Late(Sources):
        def samples(self, selection, op, names, page):
            if page.series_range.after:  # not the first page
                assert has_failed.wait(HANG_SECONDS)
                reserve_memory(1 << 29)
                replied.release()
            return super().samples(selection, op, names, page)

    sources = Late(*parts)
    with pytest.raises(QueryError) as raised, QueryAccount("", pool):
        result(StoredSamples(lambda: sources, ("a",)), "x_total", EVERY_MINUTE, Settings(max_values=1))
    has_failed.set()
    assert replied.acquire(timeout=HANG_SECONDS)
    del raised  # its traceback has kept the reading threads alive

    with QueryAccount("", pool), reading_while(lambda: False):  # raises instead of waiting
        reserve_memory(1 << 31)


@pytest.mark.usefixtures("small_pages")
def test_source_missing_from_a_later_page_is_reported(parts):
    missing = SourceReport((), (MissingSource("ingester-2", "timeout"),), False)

    class Failing(Sources):
        def samples(self, selection, op, names, page):
            outcome = super().samples(selection, op, names, page)
            is_last = page.series_range.after and not page.series_range.until
            return QueryResult(outcome.value, missing, 0) if is_last else outcome

    def query():
        sources = Failing(*parts)
        return result(StoredSamples(lambda: sources, ("a",)), "sum(x_total)", EVERY_MINUTE)

    with pytest.raises(UnavailableError, match="ingester-2"):
        query()
    with accepting_gaps() as gaps:
        query()
    assert gaps == [missing]


@pytest.mark.usefixtures("small_pages")
def test_long_steps_use_one_request_and_read_only_their_windows(parts):
    sources, text = Sources(*parts), "rate(x_total[5m])"

    assert result(StoredSamples(lambda: sources, ("a",)), text, HOURLY) == result(AtOnce(Sources(*parts)), text, HOURLY)
    [sent] = sources.sent
    assert sent <= 2 * 5 * PODS * len(HOURLY.steps)


@pytest.mark.usefixtures("small_pages")
def test_value_limit_applies_to_retained_values_of_all_pages(parts):
    source = StoredSamples(lambda: Sources(*parts), ("a",))
    few = Settings(max_values=PODS // 2 * len(EVERY_MINUTE.steps))

    assert len(result(source, "sum by (job) (rate(x_total[5m]))", EVERY_MINUTE, few)) == 7
    with pytest.raises(QueryError, match="too many values"):
        result(source, "rate(x_total[5m])", EVERY_MINUTE, few)


def test_a_block_with_too_many_samples_is_not_left_out_beside_others(parts, monkeypatch):
    monkeypatch.setattr(reading, "MAX_SAMPLES", 4000)
    source = AtOnce(Sources(*parts))

    with pytest.raises(TooManySamplesError):
        source.select([[]], DAY_MS // 2, 2 * DAY_MS)
