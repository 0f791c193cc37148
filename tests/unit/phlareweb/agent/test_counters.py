"""The limits of the call and query counters."""

from __future__ import annotations

import sys

from phlareweb.agent.calls import CallCounter
from phlareweb.agent.labels import MAX_CALL_LABEL_SETS, MAX_LABEL_SETS, ActiveLabels
from phlareweb.agent.queries import MAX_CACHED_STACKS, QueryCounter
from phlareweb.agent.sampler import fingerprint_of


def test_other_labels_leave_room_for_routes_and_a_route_without_labels_is_not_counted() -> None:
    root, counter = ActiveLabels(), CallCounter()
    for number in range(MAX_CALL_LABEL_SETS):
        root.extended((("user", str(number)),))
    labelled = set()
    for number in range(MAX_CALL_LABEL_SETS):
        labels, durations = counter.register(root, (("route", f"/{number}"),))
        durations.append(5)
        labelled.add(labels.pairs)

    assert {pairs for _, pairs in counter.take()} == labelled - {()}
    assert len(labelled - {()}) == MAX_CALL_LABEL_SETS - MAX_LABEL_SETS


def test_queries_of_generated_code_keep_their_own_stack_while_the_cache_is_evicted() -> None:
    counter = QueryCounter(lambda: fingerprint_of(sys._getframe(1)))
    names = [f"query_{number}" for number in range(MAX_CACHED_STACKS + 1)]
    for _ in range(2):
        for name in names:
            exec(f"def {name}(): hook()\n{name}()", {"hook": lambda: counter.count(3)})

        assert {stack[0][0]: values for (stack, _), values in counter.take().items()} == {one: [1, 3] for one in names}
