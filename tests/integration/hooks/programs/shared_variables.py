"""Starts tasks from one line while context variables change at random: ``shared_variables.py URL``."""

import asyncio
import random
import sys
from contextvars import ContextVar

from phlareweb import agent

rng = random.Random(0)


def values_of(variables):
    return [variable.get(None) for variable in variables]


async def has_other_values(variables, expected):
    inherited = values_of(variables)
    rng.choice(variables).set([])  # no other task may see this
    await asyncio.sleep(0)
    return any(value is not other for value, other in zip(inherited, expected, strict=True))


async def count_faults(variables):
    tasks = []
    for _ in range(100):
        if rng.random() < 0.5:
            rng.choice(variables).set([])  # equal to the others, but not the same
        tasks.append(asyncio.create_task(has_other_values(variables, values_of(variables))))
    return sum(await asyncio.gather(*tasks))


assert agent.start("shared", sys.argv[1])
with agent.call("start tasks"):
    # The number of variables decides which kinds of node store them.
    faults = [asyncio.run(count_faults([ContextVar(str(n)) for n in range(count)])) for count in range(1, 40)]
print(sum(faults), "tasks have seen other values")
