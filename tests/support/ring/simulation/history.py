"""A deterministic simulation of a cluster: one seed gives one history of pushes, queries and faults.

Invariants:

1. A successful query has every acknowledged profile of which a copy still exists, exactly once. So the roster
   loses no member that has data.
2. Losing the disk of an ingester that "can be taken down" loses nothing.
3. One process serves under each name, and a clone does not end an ingester that reaches Redis. Nothing else ends one.
4. After the faults, health returns to ``ok`` without an operator. Queries then survive the loss of any ingester.

The faults stay within the conditions in docs/explanation/guarantees.md. For the invariants about availability, see
:mod:`tests.support.ring.simulation.operations`.
"""

from __future__ import annotations

import itertools
import random
from collections import Counter
from dataclasses import replace

from ingest.distributor.batcher import Write
from ingest.operations.health_status import HealthState, judge, stop_risks
from ingest.querier.ports import BUCKET
from ingest.query_executor.messages import ReadOp, ReadReply, ReadRequest
from ring.config import RingConfig
from ring.core.quorum import QuorumOutcome
from ring.core.shard_sizes import SizeChange
from ring.errors import NameInUseError
from tests.support.ring.simulation.ingester import PUSH_DEADLINE_SECONDS, Machine, SimulatedIngester
from tests.support.ring.simulation.storage import Archive, Bucket, Disk
from tests.support.ring.simulation.store import MemoryRingStore, SimulatedRedis
from tests.support.ring.simulation.web import LOOKBACK_SECONDS, SimulatedWeb

STEPS = 24
ZONES = "abc"
WORKER_TICK_SECONDS = 10


class InvariantError(AssertionError):
    """The message has the seed and the history."""


class RingSimulation:
    """One history."""

    #: The probability that a message arrives, and that an ingester does its pending work in one tick.
    diligence = 0.7

    def __init__(self, seed: int) -> None:
        self.seed, self.rng = seed, random.Random(seed)
        self.history: list[str] = []
        self.counts = Counter[str]()
        self.redis, self.bucket, self.archive = SimulatedRedis(), Bucket(), Archive()
        self.stale_replica = self.redis.content.copy()
        self.database_states = [(self.bucket.catalogue, self.archive.roster)]
        self.cloned: set[str] = set()
        self.operator = MemoryRingStore(self.redis)
        self.config = RingConfig(
            replication_factor=self.rng.choice((1, 3, 3, 3)),
            zone_awareness_enabled=self.rng.random() < 0.7,
            heartbeat_timeout_seconds=20,
            tokens_per_instance=3,
        )
        self.shard_sizes = [SizeChange(1, self.rng.choice((0, 3)))]
        self._hosts, self._web_ids, self._profiles = itertools.count(), itertools.count(), itertools.count(1)
        self.machines: list[Machine] = []
        self.owners: dict[str, Machine] = {}  #: by name; only the disks of these machines count as copies
        self.unreported_losses: set[str] = set()
        self.in_flight: list[tuple[int, Write, float]] = []  #: profile, write, deadline
        self.acknowledged: set[int] = set()
        self.webs = [self._new_web(), self._new_web()]
        self._expected: set[int] = set()  # what the running query must return
        self._is_querying = self._is_disturbed = False
        self._undisturbed: set[SimulatedIngester] = set()  # have served, and have reached Redis ever since
        # Swarm testing: with a few kinds of faults per history, their combinations occur far more often.
        self.faults = self.rng.sample(FAULTS, self.rng.randint(2, 6))

    def run(self) -> None:
        """Play the history. Raises InvariantError."""
        self._start_cluster()
        for _ in range(STEPS):
            self.rng.choices((self.push, self.query, self.wait, self.fault, self.resume), (6, 4, 4, 5, 2))[0]()
        self._check_recovery()

    def _start_cluster(self) -> None:
        self._log(f"{self.config.rules.replication}, shard size {self.shard_sizes[0].size}")
        for number in range(self.rng.choice((self.config.replication_factor, 3, 4, 6))):
            self._add_machine(ZONES[number % 3])
        while not all(process.is_open for process in self._processes()):
            self._tick()
        self._tick()
        self._tick()
        self._tick(2 * LOOKBACK_SECONDS)  # so that read shards are no larger than write shards
        self.stale_replica = self.redis.content.copy()
        for web in self.webs:
            web.refresh()

    # -------------------------------------------------------------------------------------------------- workload

    def push(self) -> None:
        profile = next(self._profiles)
        if write := self.rng.choice(self.webs).push(profile):
            self._log(f"push {profile} to {' '.join(write.replicas.instances)}")
            self.in_flight.append((profile, write, self.redis.seconds() + PUSH_DEADLINE_SECONDS))
            if self.rng.random() > self.diligence:
                self.redis.content.queues[self.rng.choice(write.replicas.instances)].clear()  # lost or expired
            self._deliver()

    def query(self, is_disturbed: bool = True) -> bool:
        """Check the first invariant, and return whether the query succeeded."""
        op = self.rng.choice((ReadOp.MERGE, ReadOp.SAMPLES))
        return self._query(self.rng.choice(self.webs), op, self._surviving(), is_disturbed)

    def _query(self, web: SimulatedWeb, op: ReadOp, expected: set[int], is_disturbed: bool) -> bool:
        self._log(f"query {op}")
        self._expected, self._is_querying, self._is_disturbed = expected, True, is_disturbed
        result = web.query(op, self.rng.randrange(6))
        self._is_querying = False
        self.counts["failed queries" if result is None else "complete queries"] += 1
        if result is None:
            return False
        counted = Counter(int(profile) for reply in result.replies for profile in reply.strings)
        missing = sorted((expected & self._surviving()) - counted.keys())
        self._check(not missing, f"the result of {result.sources.asked} lacks {missing}")
        doubled = [profile for profile, count in counted.items() if count > 1 and op is ReadOp.MERGE]
        self._check(not doubled, f"the result has duplicates of {doubled}")
        return True

    def wait(self) -> None:
        ticks = self.rng.choice((1, 1, 2, 6))
        self._log(f"wait {2 * ticks} s")
        for _ in range(ticks):
            self._tick()

    def fault(self) -> None:
        fault, machine = self.rng.choice(self.faults), self.rng.choice(self.machines)
        self._log(f"{fault.__name__} {machine.name} on {machine.host}")
        self.counts["faults"] += 1
        fault(self, machine)

    def resume(self) -> None:
        self._log("end partitions, start all")
        for machine in self.machines:
            self._start(machine).store.is_connected = True

    # ---------------------------------------------------------------------------------------------------- faults

    def kill(self, machine: Machine) -> None:
        machine.process = None

    def restart(self, machine: Machine) -> None:
        if machine.process and machine.process.is_open:
            machine.process.stop(flushes=self.rng.random() < 0.5)
        self.kill(machine)
        self._start(machine)

    def terminate(self, machine: Machine) -> None:
        if machine.process:
            machine.process.terminate(flushes=self.rng.random() < 0.7)

    def toggle_database(self, _: Machine) -> None:
        self.archive.is_available = not self.archive.is_available

    def roll_back_database(self, _: Machine) -> None:
        """Fail over to a replica that is behind. Web processes poll the bucket while the database is unavailable."""
        del self.database_states[self.rng.randrange(len(self.database_states)) + 1 :]
        self.bucket.catalogue, self.archive.roster = self.database_states[-1]
        for web in self.webs:
            web.guard.observe(self.bucket.pairing)

    def step_clock(self, _: Machine) -> None:
        self.redis.step_clock(1000 * self.rng.choice((-7200, -30, 30, 600)))

    def partition(self, machine: Machine) -> None:
        if machine.process:
            machine.process.store.is_connected = False

    def upload(self, machine: Machine) -> None:
        if machine.process and machine.process.is_open:
            machine.process.flush()

    def toggle_bucket(self, _: Machine) -> None:
        self.bucket.accepts_uploads = not self.bucket.accepts_uploads

    def toggle_read_only(self, machine: Machine) -> None:
        self.operator.set_read_only(machine.name, self.rng.random() < 0.6, "")

    def lose_disk(self, machine: Machine) -> None:
        self._replace_disk(machine, Disk())

    def restore_disk(self, machine: Machine) -> None:
        self._replace_disk(machine, machine.backup.copy())

    def clone(self, machine: Machine) -> None:
        self.cloned.add(machine.name)
        disk = self.rng.choice((Disk(), machine.disk.copy()))
        self.machines.append(Machine(f"host{next(self._hosts)}", machine.name, machine.zone, disk))
        self._start(self.machines[-1])

    def scale_up(self, _: Machine) -> None:
        self._add_machine(self.rng.choice(f"{ZONES}d"))

    def scale_down(self, machine: Machine) -> None:
        if machine.process and sum(not other.is_retired for other in self.machines) > 2:
            machine.is_retired = True
            machine.process.terminate(flushes=True)

    def forget(self, machine: Machine) -> None:
        """Give up a machine, which may nevertheless return."""
        for namesake in self.machines:
            if namesake.name == machine.name:
                self.kill(namesake)
        self.owners.pop(machine.name, None)
        self.operator.remove(machine.name, "")

    def change_zone(self, machine: Machine) -> None:
        machine.zone = self.rng.choice(ZONES)
        self.restart(machine)

    def change_tokens(self, machine: Machine) -> None:
        self.config = replace(self.config, tokens_per_instance=self.rng.choice((1, 3, 8)))
        self.restart(machine)

    def change_replication(self, _: Machine) -> None:
        """Change the settings, and restart only one web process. All others get them at their next start."""
        factor, is_zone_aware = self.rng.choice((1, 2, 3, 3, 5)), self.rng.random() < 0.7
        self.config = replace(self.config, replication_factor=factor, zone_awareness_enabled=is_zone_aware)
        self._log(str(self.config.rules.replication))
        self.webs = [self.webs[1], self._new_web()]

    def change_shard_size(self, _: Machine) -> None:
        self.shard_sizes.append(SizeChange(self.redis.now_ms, self.rng.choice((0, 1, 3, 6))))

    def empty_redis(self, _: Machine) -> None:
        if self._witness():
            self.redis.restart_empty()
            if self.rng.random() < 0.5:
                self.webs = [self.webs[1], self._new_web()]
            self._tick()

    def fail_over(self, _: Machine) -> None:
        """Replace Redis with an earlier state of itself. All connections break."""
        if self._witness():
            self.redis.content = self.stale_replica.copy()
            for web in self.webs:
                web.refresh()
            if not self._is_querying:
                self.query(is_disturbed=False)  # before any ingester has noticed
            if self.rng.random() < 0.5:
                self.webs = [self.webs[1], self._new_web()]
            self._tick()

    def power_cut(self, machine: Machine) -> None:
        """End all processes and Redis. One disk may be replaced, and some machines stay off."""
        if not (witness := self._witness()):
            return
        if machine is not witness:
            machine.disk = self.rng.choice((machine.disk, machine.backup.copy(), Disk()))
            self.unreported_losses.add(machine.name)
        self._start_anew(witness)

    def stop_cluster(self, machine: Machine) -> None:
        """Stop the running ingesters in order, and then Redis. One may have crashed, and some machines stay off."""
        if self.rng.random() < 0.5:
            self.kill(machine)
        if witness := self._witness():
            for process in sorted(self._processes(), key=lambda process: process.machine is witness):
                if process.is_open:
                    process.stop(flushes=True)
            known = {name for name, member in self.redis.content.roster.members.items() if member.replications}
            self._start_anew(witness)
            self._tick()
            if any(process.is_reachable and not process.replica.why_not_reading() for process in self._processes()):
                lost = sorted(known - self.redis.content.roster.members.keys())
                self._check(not lost, f"the roster has lost {lost}")
            for web in self.webs:
                web.refresh()
            if not self._is_querying:
                self.query()

    def _start_anew(self, witness: Machine) -> None:
        """Start with an empty Redis. ``witness`` has a current roster, and is needed if the database has none."""
        needs_witness = self.archive.roster != self.redis.content.roster
        self.redis.restart_empty()
        self.webs = [self._new_web(), self._new_web()]
        for machine in self.machines:
            self.kill(machine)
            if machine is witness if needs_witness and machine.name == witness.name else self.rng.random() < 0.7:
                self._start(machine)
        self._tick()

    # -------------------------------------------------------------------------------------------------- recovery

    def _check_recovery(self) -> None:
        self._log("recovery")
        self.faults, self.bucket.accepts_uploads, self.archive.is_available = [], True, True
        while any(process.is_stopping for process in self._processes()):
            self._tick(10)
        self.config = replace(self.config, replication_factor=3)
        self.webs = [self._new_web()]
        by_name = {machine.name: machine for machine in self.machines}
        by_name |= {name: machine for name, machine in self.owners.items() if machine in self.machines}
        self.machines = list(by_name.values())
        for zone in sorted(set(ZONES) - {machine.zone for machine in self.machines}):
            self._add_machine(zone)
        for process in self._processes():
            if process.config != self.config:
                self.kill(process.machine)
        for _ in range(30):
            self.resume()
            self._tick(10)
            for machine in self.machines:
                self.operator.set_read_only(machine.name, False, "")
            entries, roster = self.redis.content.entries, self.redis.content.roster
            active = {name for name, entry in entries.items() if entry.state == "ACTIVE"}
            is_running = all(one.process and one.process.is_reachable and one.name in active for one in self.machines)
            if is_running and not roster.required_members(self.config.rules.replication):
                break
        self.webs = [self._new_web()]
        health = judge(self.webs[0].health_facts())
        self._check(health.state is HealthState.OK and is_running, f"no recovery: {health.lines}")
        before, victim = self._surviving(), self.rng.choice(self.machines)
        victim.process, victim.disk = None, Disk()
        self._check(self._surviving() == before, f"only {victim.name} had a profile, although health was ok")
        self._check(self.query(), f"a query fails without {victim.name}")

    # --------------------------------------------------------------------------------------------------- details

    def _tick(self, seconds: int = 2) -> None:
        self.redis.now_ms += 1000 * seconds
        processes = self._processes()
        for process in self.rng.sample(processes, len(processes)):
            self._tick_process(process)
        serving = [process.name for process in self._processes() if process.is_reachable]
        self._check(len(serving) == len(set(serving)), f"two of these processes share a name: {serving}")
        self._deliver()
        self.redis.note_silence(self.config.silence_ms)
        if self.archive.is_available and self.redis.seconds() % WORKER_TICK_SECONDS < seconds:
            self.bucket.recover_if_behind()
        self.database_states.append((self.bucket.catalogue, self.archive.roster))
        if self.rng.random() < 0.04:
            self.stale_replica = self.redis.content.copy()
        if self.rng.random() < 0.3:
            self.rng.choice(self.webs).refresh()
            machine = self.rng.choice(self.machines)
            machine.backup = machine.disk.copy()

    def _tick_process(self, process: SimulatedIngester) -> None:
        was_undisturbed = process in self._undisturbed
        try:
            process.tick(self.diligence)
        except NameInUseError:
            self._check(process.name in self.cloned, f"{process.name} has exited, although it has no clone")
            self._check(not was_undisturbed, f"a clone has ended {process.name}")
        if process.has_left and process.machine.is_retired:
            self.machines.remove(process.machine)
        is_running = process.machine.process is process
        if is_running and process.is_reachable:
            self._undisturbed.add(process)
            self.owners[process.name] = process.machine
            self.unreported_losses.discard(process.name)
        else:
            if not process.store.is_connected:
                self._undisturbed.discard(process)
            if is_running and process.has_name and self.owners.get(process.name) is not process.machine:
                self.owners.pop(process.name, None)

    def _deliver(self) -> None:
        """Let most ingesters consume their queues, and note the pushes that reach their quorum in time."""
        self.in_flight = [push for push in self.in_flight if self.redis.seconds() <= push[2]]
        for process in self._processes():
            if process.is_reachable and self.rng.random() < self.diligence:
                for (reply_to, ack), web in itertools.product(process.consume(), self.webs):
                    if web.name == reply_to:
                        web.batcher.deliver(ack)
        self.acknowledged.update(profile for profile, write, _ in self.in_flight if write.verdict is QuorumOutcome.OK)

    def _read(self, source: str, request: ReadRequest) -> ReadReply | str:
        """Deliver a read request. Sometimes the cluster changes first, in the middle of the query."""
        if self.faults and self._is_disturbed and self.rng.random() < 0.06:
            self._log("during the query:")
            self.rng.choice((self.fault, self.fault, self.push))()
            self.wait()
            self._expected &= self._surviving()
        if source == BUCKET:
            return self.bucket.read(request)
        consumers = [process for process in self._processes() if process.name == source and process.is_reachable]
        if not consumers:
            return "no response"
        process = self.rng.choice(consumers)
        return process.replica.why_not_reading() or process.read(request)

    def _replace_disk(self, machine: Machine, disk: Disk) -> None:
        risk = stop_risks(self._new_web().health_facts()).get(machine.name)
        is_safe, before = risk == "" and not self.unreported_losses, self._surviving()
        machine.process, machine.disk = None, disk
        self._check(not is_safe or self._surviving() >= before, f"only {machine.name} had a profile, but could stop")
        lost = before - self._surviving()  # a late hint may bring one back, but without any guarantee
        self.acknowledged -= lost
        self.in_flight = [push for push in self.in_flight if push[0] not in lost]
        self.unreported_losses.add(machine.name)
        if self.rng.random() < 0.8:
            self._start(machine)

    def _witness(self) -> Machine | None:
        """Let the roster spread, and return a machine that has a current copy of it."""
        self._tick()
        for web in self.webs:
            web.refresh()
        serving = [process.machine for process in self._processes() if process.is_reachable]
        return next((machine for machine in serving if machine.disk.roster == self.redis.content.roster), None)

    def _surviving(self) -> set[int]:
        """Return the acknowledged profiles of which a copy exists."""
        stores = [self.bucket, *(machine.disk for machine in self.owners.values())]
        forks = self.bucket.forks
        copies = (forks.get(part_id, part.profiles) for store in stores for part_id, part in store.parts.items())
        return self.acknowledged & set().union(*copies)

    def _processes(self) -> list[SimulatedIngester]:
        return [machine.process for machine in self.machines if machine.process]

    def _add_machine(self, zone: str) -> None:
        number = next(self._hosts)
        self.machines.append(Machine(f"host{number}", f"{zone}{number}", zone))
        self._start(self.machines[-1])

    def _start(self, machine: Machine) -> SimulatedIngester:
        if machine.process is None:
            machine.is_retired = False
            machine.process = SimulatedIngester(machine, self.config, self.redis, self.bucket, self.archive, self.rng)
        return machine.process

    def _new_web(self) -> SimulatedWeb:
        name = f"web{next(self._web_ids)}"
        return SimulatedWeb(name, self.config, self.redis, self.bucket, self.shard_sizes, self._read)

    def _log(self, event: str) -> None:
        self.history.append(event)

    def _check(self, holds: bool, violation: str) -> None:
        if not holds:
            raise InvariantError("\n  ".join([f"seed {self.seed}: {violation}", *self.history]))


FAULTS = (
    RingSimulation.kill,
    RingSimulation.restart,
    RingSimulation.partition,
    RingSimulation.upload,
    RingSimulation.toggle_bucket,
    RingSimulation.toggle_read_only,
    RingSimulation.lose_disk,
    RingSimulation.restore_disk,
    RingSimulation.clone,
    RingSimulation.scale_up,
    RingSimulation.scale_down,
    RingSimulation.forget,
    RingSimulation.change_zone,
    RingSimulation.change_tokens,
    RingSimulation.change_replication,
    RingSimulation.change_shard_size,
    RingSimulation.empty_redis,
    RingSimulation.power_cut,
    RingSimulation.terminate,
    RingSimulation.toggle_database,
    RingSimulation.fail_over,
    RingSimulation.stop_cluster,
    RingSimulation.roll_back_database,
    RingSimulation.step_clock,
)
