"""The ring page's circle geometry and other arithmetic, tested in Node.js if it is installed."""

import random

import numpy as np
import pytest

from ring.core.tokens import RING_SIZE
from tests.support.ring.rings import random_ring, snapshot
from tests.support.site.page_modules import in_node

pytestmark = pytest.mark.external  # node

QUARTER = RING_SIZE // 4


def geometry(expression: str) -> object:
    return in_node("pages/ring/ring_geometry", expression)


def test_a_key_belongs_to_the_same_instance_as_in_the_ring() -> None:
    ring = snapshot(random_ring(5, tokens=40))
    lists = [list(one.tokens) for one in ring.instances]
    rng = random.Random(3)
    drawn = [rng.randrange(RING_SIZE) for _ in range(100)]
    keys = [0, RING_SIZE - 1, *drawn, *lists[0], *(one + 1 for one in lists[1])]
    found = geometry(f"(() => {{ const c = circleOf({lists}); return {keys}.map((key) => ownerAt(c, key)); }})()")
    positions = ring.topology.search_all(np.array(keys, np.uint32))
    owners = ring.topology.owner[positions % len(ring.topology.tokens)]
    assert found == owners.tolist()


def test_an_empty_ring_has_no_owner() -> None:
    assert geometry("[ownerAt(circleOf([]), 5), bands(circleOf([]), 3), runs(bands(circleOf([]), 3))]") == [
        -1,
        [-1, -1, -1],
        [],
    ]


def test_each_step_belongs_to_the_owner_of_its_longest_arc() -> None:
    # Instance 1 owns the first half and a sliver of the fourth quarter, instance 0 the rest.
    lists = [[QUARTER * 3, QUARTER * 4 - 1], [QUARTER * 2, QUARTER * 3 + 5]]
    assert geometry(f"bands(circleOf({lists}), 4)") == [1, 1, 0, 0]
    assert geometry(f"runs(bands(circleOf({lists}), 4))") == [[1, 0, 2], [0, 2, 4]]


def test_the_last_arc_wraps_around() -> None:
    assert geometry(f"bands(circleOf([[{QUARTER}], [{QUARTER * 2}]]), 4)") == [0, 1, 0, 0]


@pytest.mark.parametrize("steps", [360, 1000])
def test_drawn_arcs_divide_the_circle_as_the_tokens_do(steps: int) -> None:
    members = random_ring(4, tokens=64)
    ring = snapshot(members)
    owned = ring.topology.owned / RING_SIZE
    lists = [list(one.tokens) for one in ring.instances]
    drawn = np.bincount(np.array(geometry(f"bands(circleOf({lists}), {steps})")), minlength=4) / steps
    assert drawn == pytest.approx(owned, abs=0.1)


def test_a_token_survives_a_round_trip_through_its_angle() -> None:
    tokens = [0, 1 << 20, QUARTER, QUARTER * 2 + 7, QUARTER * 3, RING_SIZE - 1024]
    angle = "(turnOf(token) - 0.25) * 2 * Math.PI"  # measured from the right, as for sine and cosine
    there_and_back = f"{tokens}.map((token) => tokenAt(Math.cos({angle}), Math.sin({angle})))"
    assert geometry(there_and_back) == pytest.approx(tokens, abs=2)


@pytest.mark.parametrize(
    ("points", "now", "expected"),
    [
        pytest.param([[0, 0], [150_000, 10], [300_000, 5]], 300_000, "0.0,16.5 36.0,1.5 72.0,9.0", id="five minutes"),
        pytest.param([[0, 2], [60_000, 1]], 120_000, "0.0,1.5 36.0,9.0", id="as long as was watched"),
        pytest.param([[45_000, 0], [60_000, 0]], 60_000, "54.0,16.5 72.0,16.5", id="a minute at least"),
        pytest.param([], 0, "", id="nothing known"),
    ],
)
def test_the_queue_sparkline_covers_the_last_minutes_with_its_maximum_at_the_top(
    points: list[list[int]], now: int, expected: str
) -> None:
    assert in_node("pages/ring/ring_queues", f"corners({points}, {now})") == expected


@pytest.mark.parametrize(("rate", "said"), [(0, "0/s"), (0.01, "under 0.1/s"), (0.25, "0.3/s"), (1284, "1.28 k/s")])
def test_a_small_rate_is_distinguished_from_zero(rate: float, said: str) -> None:
    assert in_node("lib/format", f"rate({rate})") == said


def test_a_series_is_shown_without_server_added_labels() -> None:
    labels = {"__name__": "cpu", "__profile_type__": "cpu:x", "k8s.node": 'a"b', "service_name": "web"}
    assert in_node("lib/series_text", "m.seriesText(data)", labels) == (
        '{__name__="cpu", "k8s.node"="a\\"b", service_name="web"}'
    )
