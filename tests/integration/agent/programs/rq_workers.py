"""RQ's workers without their channel for remote commands.

At its exit, a worker may wait 60 s for the thread that reads this channel, with or without a profiler: the thread gets
the response to UNSUBSCRIBE before it is told to stop, and begins another read.
"""

import rq


class Worker(rq.Worker):
    def subscribe(self):
        pass


class SimpleWorker(rq.SimpleWorker):
    def subscribe(self):
        pass
