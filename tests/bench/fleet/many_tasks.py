"""A script for the overhead benchmark: ``many_tasks.py COUNT`` has that many asyncio tasks alive at once."""

import asyncio
import sys


async def poll():
    for _ in range(3):
        await asyncio.sleep(0.2)


async def main(count):
    await asyncio.gather(*[asyncio.create_task(poll()) for _ in range(count)])


asyncio.run(main(int(sys.argv[1])))
