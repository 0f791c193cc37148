"""Histories of the operations during which the cluster promises to stay available.

In addition to the invariants of :mod:`tests.support.ring.simulation.history`:

5. Every push and every query succeeds, except in the first 15 seconds after Redis has lost data.
6. Half a minute after the loss of a zone, the bucket has everything that was acknowledged before.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from ring.core.shard_sizes import SizeChange
from ring.core.states import InstanceState
from tests.support.ring.simulation.history import ZONES, RingSimulation
from tests.support.ring.simulation.ingester import Machine
from tests.support.ring.simulation.pages import PageSimulation

OPERATIONS = 4
FAILOVER_SECONDS = 15
UPLOAD_SECONDS = 30


class OperationsSimulation(RingSimulation):
    """One history under constant load. The operator begins an operation when the previous one has finished."""

    diligence = 1.0

    def run(self) -> None:
        self.faults, self._excused_until_seconds = [], 0.0
        self.shard_sizes[:] = [SizeChange(1, self.rng.choice((0, 1, 3)))]
        self._is_replicated = self.config.replication_factor > 1
        self._start_cluster()
        operations = [self.add_ingesters, self.remove_ingesters, self.restart_in_turn, self.replace_redis]
        for operation in self.rng.choices(operations + [self.lose_zone] * self._is_replicated, k=OPERATIONS):
            self._log(operation.__name__)
            self.counts["operations"] += 1
            operation()
            self._wait_until_whole()
        self._check_recovery()

    def add_ingesters(self) -> None:
        for zone in ZONES:
            self._add_machine(zone)

    def remove_ingesters(self) -> None:
        """Stop one ingester of each zone at the same time."""
        zones = [[machine for machine in self.machines if machine.zone == zone] for zone in ZONES]
        surplus = [self.rng.choice(machines) for machines in zones if len(machines) > 1]
        for machine in surplus:
            machine.is_retired = True
        self._stop(surplus, flushes=True)

    def restart_in_turn(self) -> None:
        for machines in self._failure_domains()[: 2 if len(self.machines) > 1 else 0]:
            self._stop(machines, flushes=not self._is_replicated or self.rng.random() < 0.5)
            for machine in machines:
                machine.boots += self.rng.randrange(2)
            self._wait_until_whole()

    def replace_redis(self) -> None:
        self._excused_until_seconds = self.redis.seconds() + FAILOVER_SECONDS
        self.rng.choice((self.fail_over, self.fail_over, self.empty_redis))(self.machines[0])
        self._serve_until(lambda: self.redis.seconds() > self._excused_until_seconds)
        self.stale_replica = self.redis.content.copy()  # of the new primary

    def lose_zone(self) -> None:
        """Kill a zone, sometimes together with Redis."""
        before, until_seconds = set(self.acknowledged), self.redis.seconds() + UPLOAD_SECONDS
        for machine in self._failure_domains()[0]:
            self._log(f"kill {machine.name}")
            self.kill(machine)
        if self.rng.random() < 0.5:
            self.replace_redis()
        self._serve_until(lambda: self.redis.seconds() > until_seconds)
        waiting = before.difference(*(part.profiles for part in self.bucket.parts.values()))
        self._check(not waiting, f"{sorted(waiting)} are not uploaded")

    def _failure_domains(self) -> list[list[Machine]]:
        """Return the groups of machines that may be down together, in random order."""
        domains: dict[str, list[Machine]] = {}
        for machine in self.rng.sample(self.machines, len(self.machines)):
            domains.setdefault(machine.zone if self.config.zone_awareness_enabled else machine.name, []).append(machine)
        return list(domains.values())

    def _stop(self, machines: Sequence[Machine], flushes: bool) -> None:
        for machine in machines:
            self._log(f"SIGTERM to {machine.name}")
            machine.process.terminate(flushes)
        self._serve_until(lambda: not any(machine.process for machine in machines))

    def _wait_until_whole(self) -> None:
        def is_ready(machine: Machine) -> bool:
            entry = self.redis.content.entries.get(machine.name)
            return machine.process.is_reachable and entry is not None and entry.state is InstanceState.ACTIVE

        def is_repaired() -> bool:
            return not any(member.repair for member in self.redis.content.roster.members.values())

        self.resume()
        self._serve_until(lambda: all(map(is_ready, self.machines)) and is_repaired())
        self._tick()
        for web in self.webs:
            web.refresh()

    def _serve_until(self, condition: Callable[[], bool]) -> None:
        for _ in range(100):
            is_excused, acknowledged = self.redis.seconds() <= self._excused_until_seconds, len(self.acknowledged)
            self.push()
            self._check(len(self.acknowledged) > acknowledged or is_excused, "a push is rejected")
            if self.rng.random() < 0.4:
                self._check(self.query() or is_excused, "a query fails")
            if condition():
                return
            self._tick()
            for web in self.webs:
                web.poll()
        self._check(False, "the operation does not finish")


def simulation_of(seed: int) -> RingSimulation:
    """Return the history of a seed. Of every five, one has only operations, and one has pages instead of queries."""
    return {3: PageSimulation, 4: OperationsSimulation}.get(seed % 5, RingSimulation)(seed)
