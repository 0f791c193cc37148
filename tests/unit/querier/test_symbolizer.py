"""Flame graphs, exports and call sites symbolize native code with a known binary, for profiles from any source."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from ingest.profiles.frame_filter import FrameFilter
from ingest.profiles.limits import Limits
from ingest.profiles.sample_filter import SampleFilter
from ingest.profiles.stacks.addresses import CodeAddress, NativeFrame
from ingest.querier.fanout import QueryFanout
from ingest.querier.service import Querier
from ingest.querier.types import Selection, UnavailableError
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.proto import profile_pb2
from tests.support.profiles.stack_model import Location, plain, read_profile, with_build_id
from tests.support.querying.memory_sources import NOW_MS, TENANT, MemorySources
from tests.support.storage.pushes import CPU, CPU_PERIOD, Group, Sample, push

TYPE = ProfileType("process_cpu", CPU[0].name, CPU[0].unit, CPU_PERIOD.name, CPU_PERIOD.unit)
BUILD_ID = "abcdef01"


@dataclass
class Names:
    """A fake symbol lookup that knows one address, or fails because the database is down."""

    is_down: bool = False

    def has_any(self, tenants: Sequence[str]) -> bool:
        return True

    def frames(self, tenants: Sequence[str], places: Sequence[CodeAddress]) -> Sequence[Sequence[NativeFrame]]:
        if self.is_down:
            raise UnavailableError("no database")
        assert tenants == (TENANT,)
        known = (NativeFrame("add", "_Z3add", "shop.cpp", 7), NativeFrame("total", "", "shop.cpp", 20))
        return [known if (one.build_id, one.number) == (BUILD_ID, 0x10) else () for one in places]


def querier(names: Names) -> Querier:
    """Return a querier of two ingesters with a profile each, one of a stripped binary."""
    sources = MemorySources()
    for owner, number, stack in (
        ("a", 1, (*plain("main"), Location((), 0x10, (0, "/usr/bin/shop")))),
        ("b", 2, (*plain("main"), Location((), 0x20, (0, "/usr/bin/shop")))),
    ):
        group = Group((Sample(stack, (number, number)),), number, (NOW_MS - number) * 1_000_000)
        sources.add(owner)
        record = push(group, tenant=TENANT)
        sources.heads[owner].append(replace(record, symbols=with_build_id(record.symbols, BUILD_ID)))
    fanout = QueryFanout(sources, sources, sources, 1.0, max_blocks=100)
    return Querier(fanout, lambda tenant: Limits(), lambda: NOW_MS, names)


def stacks(names: Names, choice: SampleFilter | None = None) -> dict[str, int]:
    sel = Selection((TENANT,), (), TYPE, NOW_MS - 60_000, NOW_MS, choice or SampleFilter())
    found = read_profile(querier(names).merge_by_name(sel, None).value)
    return {";".join(one.functions[0][0] for one in stack): value for stack, value in found.items() if value}


def test_known_address_is_symbolized_and_unknown_address_stays_raw() -> None:
    assert stacks(Names()) == {"main;total;add": 1, "main;shop+0x20": 2}


def test_without_a_database_nothing_is_symbolized() -> None:
    assert stacks(Names(is_down=True)) == {"main;shop+0x10": 1, "main;shop+0x20": 2}


def test_a_frame_filter_may_name_functions_that_only_symbols_know() -> None:
    assert stacks(Names(), SampleFilter(frame_filter=FrameFilter(include_names=("add",)))) == {"main;total;add": 1}


def test_a_call_site_may_name_functions_that_only_symbols_know() -> None:
    assert stacks(Names(), SampleFilter(call_site=("main", "total"))) == {"main;total;add": 1}


def test_an_exported_profile_has_functions_beside_addresses_and_build_ids() -> None:
    sel = Selection((TENANT,), (), TYPE, NOW_MS - 60_000, NOW_MS)
    profile = profile_pb2.Profile.FromString(querier(Names()).merge_profile(sel, None).value)
    functions = {one.id: profile.string_table[one.name] for one in profile.function}
    found = {
        one.address: [(functions[line.function_id], line.line) for line in one.line]
        for one in profile.location
        if one.address
    }
    assert found == {0x10: [("add", 7), ("total", 20)], 0x20: []}
    assert BUILD_ID in {profile.string_table[one.build_id] for one in profile.mapping}
