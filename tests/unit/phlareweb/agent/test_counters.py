"""The limits of the call and query counters."""

from __future__ import annotations

from phlareweb.agent import schemas
from phlareweb.agent.calls import now_ns
from phlareweb.agent.fallback.calls import MAX_CACHED_STACKS, CallCounter


def test_queries_of_generated_code_keep_their_own_stack_while_the_cache_is_evicted() -> None:
    counter = CallCounter()
    names = [f"query_{number}" for number in range(MAX_CACHED_STACKS + 1)]
    for name in names:
        exec(f"def {name}(): hook()\n{name}()", {"hook": lambda: counter.count_query(now_ns())})

    queries = counter.drain(is_last=True)[schemas.QUERIES]
    assert {stack[0][0]: count for (stack, _), (count, _) in queries.items()} == dict.fromkeys(names, 1)
