import contextlib

import work

from phlareweb import agent


@agent.labelled(step="read")
def rows():
    work.burn()
    yield from range(3)


@agent.call("store")
def store(row):
    work.burn(0.02)
    return 1 / row


for row in rows():
    with contextlib.suppress(ZeroDivisionError):
        store(row)
agent.flush()
with agent.call("finish"):
    work.burn(0.02)
agent.stop()
print("done")
