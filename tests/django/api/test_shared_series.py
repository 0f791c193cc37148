"""The Inbox reports processes that send gauges with the same labels, and no others."""

import random

import numpy as np
import pytest

from ingest.application.senders import noted_senders
from ingest.distributor.types import ItemResult, Outcome
from ingest.inbox.senders import Topic
from ingest.inbox.types import Cause, PushStatus
from ingest.profiles.stacks.columns import Labels, SampleType
from ingest.querier.shared_series import has_several_senders
from tests.support.querying.memory_sources import NOW_MS, TENANT, MemorySources
from tests.support.singletons import override
from tests.support.site.fakes import FixedInbox
from tests.support.storage.pushes import Group, samples

SHOP = (("__name__", "memory"), ("service_name", "shop"))


def timestamps(offsets_ms: list[int], rng: random.Random, jitter_ms: int = 30, lost: float = 0) -> np.ndarray:
    """Return ten minutes of senders that push every 15 seconds."""
    every = (at + offset for at in range(0, 600_000, 15_000) for offset in offsets_ms if rng.random() >= lost)
    return np.sort([at + rng.randint(-jitter_ms, jitter_ms) for at in every])


@pytest.mark.parametrize("offsets_ms", [[0, 0], [0, 4000], [0, 3100, 6200, 9300], [0] * 8, list(range(0, 9000, 100))])
def test_several_senders_are_recognised(offsets_ms: list[int]) -> None:
    assert has_several_senders(timestamps(offsets_ms, random.Random(1)))


@pytest.mark.parametrize(("jitter_ms", "lost"), [(0, 0), (3000, 0), (30, 0.1), (30, 0.3), (2000, 0.2)])
def test_one_irregular_sender_is_not_mistaken_for_several(jitter_ms: int, lost: float) -> None:
    rng = random.Random(1)
    assert not any(has_several_senders(timestamps([0], rng, jitter_ms, lost)) for _ in range(200))


@pytest.mark.usefixtures("site")
@pytest.mark.parametrize(
    ("own", "label"),
    [
        ([(), ()], "instance"),
        ([(("pod", "a"),)] * 2, "pid"),
        ([(("pod", "a"),), (("pod", "b"),)], None),
        ([(("__session_id__", "1"),), (("__session_id__", "2"),)], None),
    ],
)
def test_the_note_names_the_label_to_add(own: list[Labels], label: str | None) -> None:
    sources, inbox = MemorySources(), FixedInbox()
    for number, at_ms in enumerate(timestamps([0, 4000], random.Random(1)).tolist()):
        labels, time_ns = tuple(sorted((*SHOP, *own[number % 2]))), (NOW_MS - 600_000 + at_ms) * 10**6
        sources.add("a", Group(samples(main=(1,)), number, time_ns, labels, (SampleType("inuse_space", "bytes"),)))
    inbox.add(
        Cause(TENANT, "push", "agent/1", SHOP, PushStatus.ACCEPTED, None, (), ()), ItemResult(0, 0, Outcome.STORED)
    )
    with override(inbox=inbox, querier=sources.querier()):
        [sender] = noted_senders(TENANT, NOW_MS)
    advised = [note.advice.split("`")[1] for note in sender.notes if note.topic is Topic.SHARED]
    assert advised == ([label] if label else [])
