"""Query results match a dictionary model after any sequence of storage operations.

A failure prints its steps, which ``replay`` can run again. ``make fuzz`` searches for new failures.
"""

import tempfile
from collections import Counter
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

import pytest
from django.db import transaction
from hypothesis import given, settings
from hypothesis import strategies as st

from ingest.models import Tenant, column_value
from ingest.profiles.labels.profile_type import parse_profile_type
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.tenant_limits.limit_table import BY_COLUMN
from ingest.querier.types import Selection
from ingest.storage.files.errors import BucketError
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR
from tests.support.storage.installation import OWNERS, Installation
from tests.support.storage.merging import ulids
from tests.support.storage.pushes import Group, Model, by_names, read_names, samples

MINUTE_NS, DAY_MS = NS_PER_HOUR // 60, NS_PER_DAY // 10**6
#: The first tenant retains profiles for some days, the second forever.
TENANTS = ("ours", "theirs")
PERIODS_NS = {"shop": 8 * NS_PER_DAY, "brief": 2 * NS_PER_DAY}
SETTINGS = {
    "compactor_blocks_retention_period": 8 * NS_PER_DAY,
    "compactor_retention_rules": '{service_name="brief"} 2d',
}
SERVICES, NAMES = tuple(PERIODS_NS), ("process_cpu", "wall")
CPU = parse_profile_type("process_cpu:cpu:nanoseconds:cpu:nanoseconds")

_tenant, _service, _owner = st.sampled_from(TENANTS), st.sampled_from(SERVICES), st.sampled_from(OWNERS)
_profile = st.tuples(_service, st.sampled_from(NAMES), st.integers(0, 59))
_majority = st.sampled_from([OWNERS, OWNERS[:2], OWNERS[1:]])
#: The fault after this many bucket and database calls: a kill, or a permanent bucket outage.
Trouble = tuple[str, int] | None
_trouble = st.none() | st.tuples(st.sampled_from(["kill", "away"]), st.integers(0, 60))
#: Each step is the name of a method of Life, followed by its arguments.
STEPS = st.one_of(
    st.tuples(st.just("push"), _tenant, st.lists(_profile, min_size=1, max_size=4), _majority),
    st.tuples(st.just("repeat"), _tenant, st.integers(0, 9), _owner),
    st.tuples(st.just("upload"), _owner, st.booleans(), _trouble),
    st.tuples(st.just("restart"), _owner),
    st.tuples(st.just("compact"), _trouble),
    st.tuples(st.just("retain"), _trouble),
    st.tuples(st.just("delete"), _tenant, _service, st.integers(1, 90)),
    st.tuples(st.just("wait"), st.sampled_from([1, 3, 30, 100])),
)


class Killed(BaseException):
    """Simulates the death of a process. The code under test does not catch it."""


class Life:
    """An installation, every profile that was pushed to it, and what was deleted."""

    def __init__(self, folder: Path) -> None:
        self.installation = Installation(folder, ulids())
        self.pushed: dict[str, list[Group]] = {tenant: [] for tenant in TENANTS}
        self.deleted: list[tuple[str, str, int, int]] = []
        self.swept_ns = 0  #: when retention last finished all due work
        ours = {name: column_value(BY_COLUMN[name], value) for name, value in SETTINGS.items()}
        Tenant.objects.create(name="ours", **ours)

    def push(self, tenant: str, profiles: Iterable[tuple[str, str, int]], owners: Iterable[str]) -> None:
        """Push profiles that are some minutes old."""
        for service, name, minutes in profiles:
            number = len(self.pushed[tenant])
            labels = (("__name__", name), ("service_name", service), ("version", str(number % 2)))
            found = samples(**{f"main__work{number % 3}": 1 + number % 5, f"main__p{number}": 1})
            group = Group(found, number, self.installation.now_ns - minutes * MINUTE_NS - number, labels)
            self.pushed[tenant].append(group)
            assert self.installation.push(tenant, group, owners)

    def repeat(self, tenant: str, number: int, owner: str) -> None:
        """Deliver a message once more, as queues may do for an hour."""
        for group in self.pushed[tenant][number : number + 1]:
            if group.time_ns > self.installation.now_ns - 2 * NS_PER_HOUR:
                self.installation.push(tenant, group, [owner])

    def upload(self, owner: str, evict: bool, trouble: Trouble) -> None:
        """Seal and upload an ingester's heads. If the ingester is killed, restart it."""
        if self._is_killed(lambda: self.installation.maintain(owner, evict=evict), trouble):
            self.installation.start(owner)

    def restart(self, owner: str) -> None:
        self.installation.start(owner)

    def compact(self, trouble: Trouble) -> None:
        self._is_killed(self.installation.compact, trouble)

    def retain(self, trouble: Trouble) -> None:
        self._is_killed(self.installation.retain, trouble)

    def delete(self, tenant: str, service: str, minutes: int) -> None:
        """Delete the given minutes of a service's profiles, ending ten minutes ago."""
        end_ns = self.installation.now_ns - 10 * MINUTE_NS
        start_ns = end_ns - minutes * MINUTE_NS
        self.installation.delete(tenant, f'{{service_name="{service}"}}', start_ns, end_ns)
        self.deleted.append((tenant, service, start_ns, end_ns))

    def wait(self, hours: int) -> None:
        """Make the ingesters upload and evict all their data, then advance the clock."""
        for owner in OWNERS:
            assert self.installation.maintain(owner, evict=True)
        self.installation.now_ns += hours * NS_PER_HOUR

    def sweep(self) -> None:
        """Advance by days, running compaction and retention until nothing is due, including work postponed by a day."""
        self.wait(72)
        for _ in range(2):
            self.installation.now_ns += NS_PER_DAY
            self.installation.compact()
            self.installation.retain()
        self.swept_ns = self.installation.now_ns

    def check(self) -> None:
        """Query everything and compare with the model: all required profiles are present, and only allowed profiles."""
        end_ms = self.installation.now_ns // 10**6
        querier = self.installation.querier()
        for tenant, pushed in self.pushed.items():
            every = Selection((tenant,), (), None, end_ms - 90 * DAY_MS, end_ms)
            stacks = read_names(querier.merge_by_name(every, None).value)
            found = {int(names[-1][1:]) for names in stacks if names[-1].startswith("p")}
            assert self._retained(tenant) <= found <= self._not_gone(tenant)

            model = Model()
            model.append(pushed[number] for number in sorted(found))
            assert stacks == by_names(model.stacks(model.rows))
            assert set(querier.series(every, ()).value) == {row.labels for row in model.rows}
            lines = querier.select_series(every, DAY_MS, ("service_name",), None, average=False).value
            totals: Counter[str] = Counter()
            for row in model.rows:
                totals[dict(row.labels)["service_name"]] += row.total
            assert {line.labels[0][1]: sum(line.values) for line in lines} == totals

            some = Selection((tenant,), (Matcher("version", "=", "1"),), CPU, end_ms - 5 * DAY_MS, end_ms - 1)
            rows = model.select(some.conditions, some.start_ms * 10**6, (some.end_ms + 1) * 10**6)
            assert read_names(querier.merge_by_name(some, None).value) == by_names(model.stacks(rows))

    def _retained(self, tenant: str) -> set[int]:
        """Return the profiles that must be present."""
        return self._younger(tenant, lambda group: group.time_ns, self.installation.now_ns)

    def _not_gone(self, tenant: str) -> set[int]:
        """Return the profiles that may be present. Retention may delete a whole day's profiles at once."""
        return self._younger(tenant, lambda group: (group.time_ns // NS_PER_DAY + 1) * NS_PER_DAY, self.swept_ns)

    def _younger(self, tenant: str, time_ns: Callable[[Group], int], now_ns: int) -> set[int]:
        """Return the profiles that were not deleted and had not expired at ``now_ns``."""
        return {
            number
            for number, group in enumerate(self.pushed[tenant])
            if not self._is_deleted(tenant, group)
            and (tenant == "theirs" or time_ns(group) >= now_ns - PERIODS_NS[_service_of(group)])
        }

    def _is_deleted(self, tenant: str, group: Group) -> bool:
        return any(
            (tenant, _service_of(group)) == (whose, service) and start_ns <= group.time_ns < end_ns
            for whose, service, start_ns, end_ns in self.deleted
        )

    def _is_killed(self, work: Callable[[], object], trouble: Trouble) -> bool:
        """Run ``work`` with the given fault injected. Returns whether it was killed."""
        what, calls = trouble or ("", -1)

        def called(name: str) -> None:
            nonlocal calls
            if calls:
                calls -= 1
            elif what == "kill":
                raise Killed
            elif hasattr(self.installation.bucket, name):
                raise BucketError("away", transient=True)

        self.installation.called = called
        try:
            work()
        except Killed:
            return True
        finally:
            self.installation.called = lambda _: None
        return False


def _service_of(group: Group) -> str:
    return dict(group.labels)["service_name"]


def replay(steps: Iterable[tuple[Any, ...]]) -> None:
    """Run the steps and compare with the model, then compare again some days later."""
    with tempfile.TemporaryDirectory() as folder, transaction.atomic():
        life = Life(Path(folder))
        try:
            for name, *arguments in steps:
                getattr(life, name)(*arguments)
            life.check()
            life.sweep()
            life.check()
        finally:
            life.installation.close()
            transaction.set_rollback(True)


@pytest.mark.slow
@pytest.mark.timeout(12 * settings.default.max_examples)
@pytest.mark.django_db
@settings(max_examples=settings.default.max_examples)
@given(st.lists(STEPS, min_size=5, max_size=40))
def test_queries_match_a_dictionary_model(steps: list[tuple[Any, ...]]) -> None:
    replay(steps)
