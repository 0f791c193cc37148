"""Runs a generated program as overlapping calls, and prints the reference's seconds by line.

Usage: ``generated_waits.py asyncio|uvloop SEED plain|added``.
"""

import asyncio
import importlib
import json
import sys
from collections import Counter

from phlareweb import agent
from tests.support.waits import reference
from tests.support.waits.generator import Program

SECONDS, CALLS, CONCURRENT = 1.5, 36, 6
seconds = Counter()


async def serve(entry, delay):
    await asyncio.sleep(delay)
    with reference.measured(seconds), agent.call("generated"):
        await entry()


async def main(seed, variant):
    namespace = {}
    exec(compile(Program(int(seed), SECONDS, variant == "added").source, "generated.py", "exec"), namespace)
    await asyncio.gather(*(serve(namespace["entry"], number * SECONDS / CONCURRENT) for number in range(CALLS)))


if __name__ == "__main__":
    base = asyncio.SelectorEventLoop if sys.argv[1] == "asyncio" else importlib.import_module("uvloop").Loop
    reference.observe_threads()
    with asyncio.Runner(loop_factory=lambda: reference.recording_loop(base)) as runner:
        runner.run(main(*sys.argv[2:]))
    print(json.dumps(seconds))
