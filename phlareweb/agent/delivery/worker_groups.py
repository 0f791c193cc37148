"""The processes of one service and release share a budget. Runs in the uploader.

The number of workers comes from the server, and busy time from the calls' wall time, so a request pays nothing for it.
We rejected inferring the capacity from the highest concurrency seen, which calls every peak a saturation.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence

from phlareweb.agent.decoding.budget import StackBudget
from phlareweb.agent.delivery.processes import ProfiledProcess
from phlareweb.agent.delivery.profiles import ProcessProfile, Samples
from phlareweb.agent.delivery.protocol import ProcessMessage
from phlareweb.agent.schemas import PROFILER_COST

#: New code is sampled at the full rate for this time or this many uploads, whichever is shorter.
WARM_UP_SECONDS, WARM_UP_UPLOADS = 180, 18
#: Likewise, the interval at which the cost is reported.
_COST_SECONDS, _COST_UPLOADS = 55, 15
_COST_FRAMES = ("[program]", "[sampler threads]", "[uploader]")


def group_key(message: ProcessMessage) -> Hashable:
    """Return a value that is equal for the senders of one group."""
    return message.destination, message.service, message.labels


class WorkerGroup:
    """The state that outlives single workers."""

    def __init__(self, upload_seconds: int, now_ns: int) -> None:
        self.budget = StackBudget(upload_seconds)
        self.is_steady = False
        self._warm_up_ns = min(WARM_UP_SECONDS, WARM_UP_UPLOADS * upload_seconds) * 10**9
        self._cost_interval_ns = min(_COST_SECONDS, _COST_UPLOADS * upload_seconds) * 10**9
        self._cost_since_ns = now_ns
        #: CPU time since the last report of the cost.
        self.sampler_ns = self.uploader_ns = self._program_ns = 0

    def end_upload(self, members: Sequence[ProfiledProcess], now_ns: int) -> list[ProcessProfile]:
        """Give the workers their next plan. Return the profile of the cost, if one is due."""
        self._program_ns += self.budget.cpu_ns.total()
        self.budget.end_upload()
        workers = [process for process in members if process.has_served_calls]
        # A reload replaces all workers, and may bring new code. One recycled worker runs the same code as the others.
        is_warm = any(now_ns - worker.first_seen_ns >= self._warm_up_ns for worker in workers)
        self.is_steady = is_warm and all(process.message.sampling.has_budget for process in members)
        plan = self.budget.plan() if self.is_steady else None
        for process in members:
            if process.log is not None:
                self.sampler_ns += process.log.drain_sampler_cpu_ns()
                process.log.set_plan(plan if process.has_served_calls else None)
        if now_ns - self._cost_since_ns < self._cost_interval_ns:
            return []
        start_ns, self._cost_since_ns = self._cost_since_ns, now_ns
        return [ProcessProfile(PROFILER_COST, start_ns, now_ns, self._drain_cost())]

    def _drain_cost(self) -> Samples:
        times = self._program_ns, self.sampler_ns, self.uploader_ns
        self.sampler_ns = self.uploader_ns = self._program_ns = 0
        return {(((name, "", 0),), ()): [cpu_ns] for name, cpu_ns in zip(_COST_FRAMES, times, strict=True)}
