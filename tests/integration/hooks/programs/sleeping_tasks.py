"""Has more tasks than the sampler visits, and prints the seconds that they wait: ``sleeping_tasks.py``."""

import asyncio
import time


async def wait(event):
    began = time.monotonic()
    await event.wait()
    return time.monotonic() - began


async def set_later(event):
    """Starts after all other tasks, so that their wait spans many cycles even on a busy machine."""
    await asyncio.sleep(6)
    event.set()
    return 0


async def main():
    finished = [asyncio.create_task(asyncio.sleep(0)) for _ in range(1000)]
    await asyncio.gather(*finished)
    event = asyncio.Event()
    print(sum(await asyncio.gather(*[wait(event) for _ in range(8000)], set_later(event))))


asyncio.run(main())
