"""A query for one service does not process the stacks and sample labels of the other services in a head or block."""

import tracemalloc

import pytest

from ingest.profiles.labels.selector import Matcher, matchers_to_json, parse_selector
from ingest.profiles.prepare import prepare_message
from ingest.profiles.record.record import decode_packed, decode_stack_profile
from ingest.query_executor.executor import execute_read_ahead
from ingest.query_executor.messages import ReadOp, ReadRequest
from ingest.storage.block import schema, writer
from ingest.storage.block.reader import Block
from ingest.storage.block.sample_cache import SampleCache
from ingest.storage.head.head import Head
from tests.support.profiles.pprof_model import ANY_TIME, Profile, Sample

SERVICES, ROUTES, DEPTH = 40, 10, 40
SELECTOR = '{service_name="s7", route=~".*/[23]"}'


@pytest.fixture(scope="module")
def head():
    """Services take turns, so their stacks and label sets are interleaved."""
    head = Head("01J" + "0" * 23, "team-a", "ingester-1", 0)
    for route in range(ROUTES):
        for service in range(SERVICES):
            stack = ((f"view_{route}", f"s{service}.py", 1),) * DEPTH
            sample = Sample(stack, (100 * service + route + 1,), (("route", f"/s{service}/{route}"),))
            profile = Profile([sample], (("cpu", "nanoseconds"),), ("cpu", "nanoseconds"), time_ns=1 + route)
            labels = (("__name__", "process_cpu"), ("service_name", f"s{service}"))
            prepared = prepare_message(profile.encode(), "team-a", labels, ANY_TIME, 0, as_label_sets=True)
            head.append(decode_packed(prepared.record("team-a", 0, prepared.groups)))
    return head.snapshot()


@pytest.fixture
def block(head, tmp_path, monkeypatch):
    monkeypatch.setattr(writer, "ROW_GROUP_LABELS", 2 * ROUTES)
    writer.write_block(head.content(), writer.BlockIdentity(head.part_id, head.tenant, head.owner, 0), tmp_path)
    return Block.open(tmp_path / head.part_id, SampleCache(1 << 20))


def query(part):
    matchers = matchers_to_json(parse_selector(SELECTOR))
    reply = execute_read_ahead(ReadRequest(ReadOp.DIGESTS, "team-a", matchers, 0, 100, ahead=ReadOp.MERGE), [part])
    assert decode_stack_profile(reply.profile).node_self.sum() == 703 + 704


@pytest.mark.parametrize("kind", ["head", "block"])
def test_only_the_routes_of_the_service_are_matched(kind, request, monkeypatch):
    part, tried, matches = request.getfixturevalue(kind), set(), Matcher.matches
    monkeypatch.setattr(Matcher, "matches", lambda matcher, value: tried.add(value) or matches(matcher, value))
    query(part)
    assert tried - {""} == {f"/s7/{route}" for route in range(ROUTES)}


@pytest.mark.parametrize("kind", ["head", "block"])
def test_the_sums_of_all_stacks_are_never_copied(kind, request):
    query(part := request.getfixturevalue(kind))
    tracemalloc.start()
    try:
        query(part)
        assert tracemalloc.get_traced_memory()[1] < 2 * 8 * SERVICES * ROUTES * DEPTH
    finally:
        tracemalloc.stop()


def test_few_label_sets_are_decoded(block):
    query(block)
    needed_bytes = block.label_sets.memory_bytes
    block.label_sets.all_labels()
    assert needed_bytes < block.label_sets.memory_bytes / 4


def test_a_second_query_reads_no_sample_groups(block):
    query(block)
    (block.directory / schema.PROFILES).unlink()
    query(block)
