"""Has more tasks than the sampler visits, and prints the seconds that they wait: ``sleeping_tasks.py``."""

import asyncio
import time


async def wait(event):
    began = time.monotonic()
    await event.wait()
    return time.monotonic() - began


async def main():
    finished = [asyncio.create_task(asyncio.sleep(0)) for _ in range(1000)]
    await asyncio.gather(*finished)
    asyncio.get_running_loop().call_later(3, (event := asyncio.Event()).set)
    print(sum(await asyncio.gather(*[wait(event) for _ in range(8000)])))


asyncio.run(main())
