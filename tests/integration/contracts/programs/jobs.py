import asyncio
import sys
import threading

import work


async def job():
    asyncio.current_task().set_name("import-orders")
    await asyncio.sleep(0.05)
    work.burn()


async def main():
    await asyncio.create_task(job())


asyncio.run(main())
lock = threading.Lock()
for _ in range(3000):
    with lock:
        work.burn(0.0001)
print(sys.argv[1:])
sys.exit(7)
