"""What the roster requires of readers, which members an event asks to upload, and how copies are merged."""

import itertools
from dataclasses import replace

import pytest

from ring.core.desc import RingDesc
from ring.core.replication import UNREPLICATED, Replication
from ring.core.roster import MAX_DEPARTED, MAX_PREDECESSORS, NO_ROSTER, Repair, Roster, RosterMember
from tests.support.ring.rings import instance

ZONED, UNZONED = Replication(3, True), Replication(3, False)
REPAIR = Repair("a cause", 1)


def member(zone: str, *replications: Replication, repair: Repair | None = None) -> RosterMember:
    return RosterMember("first", "", zone, 7, frozenset(replications), repair)


def roster_of(**members: RosterMember) -> Roster:
    return Roster("id", 5, members)


def changed(roster: Roster, name: str, **fields: object) -> Roster:
    return roster.with_member(name, replace(roster.record(name), **fields))


def restarted(roster: Roster, name: str, incarnation: str = "second") -> Roster:
    return changed(roster, name, incarnation=incarnation, replications=frozenset({ZONED}))


def repairs(roster: Roster) -> dict[str, str]:
    return {name: one.repair.cause for name, one in {**roster.members, **roster.departed}.items() if one.repair}


BASE = roster_of(a=member("a", ZONED), b=member("b", ZONED))


@pytest.mark.parametrize(
    ("record", "expected", "cause", "is_displaced"),
    [
        (member("a", ZONED), ZONED, None, False),
        (member("a", repair=REPAIR), ZONED, None, False),
        (member("a", ZONED, repair=REPAIR), ZONED, "a cause", True),
        (member("a", ZONED, repair=REPAIR), Replication(2, True), "a cause", True),
        (member("a", UNREPLICATED, repair=REPAIR), UNREPLICATED, None, True),
        (member("a", ZONED, UNZONED), ZONED, "earlier pushes may have used fewer replicas or zones", True),
        (member("a", ZONED), UNZONED, None, True),
    ],
)
def test_which_members_a_reader_needs(
    record: RosterMember, expected: Replication, cause: str | None, is_displaced: bool
) -> None:
    assert roster_of(a=record).required_members(expected) == ({"a": cause} if cause else {})
    assert roster_of(a=record).displaced_members(expected) == ({"a"} if is_displaced else set())


def test_a_write_is_weaker_exactly_if_a_reader_may_skip_all_that_acknowledged_it() -> None:
    settings = [Replication(*pair) for pair in itertools.product(range(1, 8), (False, True))]
    for written, expected in itertools.product(settings, repeat=2):
        acks = next(count for count in itertools.count() if 2 * count > written.factor)
        skipped = max(count for count in range(8) if 2 * count <= expected.factor)
        fewest_domains = acks if written.is_zone_aware or not expected.is_zone_aware else 1
        assert written.is_weaker_than(expected) == (fewest_domains <= skipped)
        assert Replication.of_batch(f"web/1{written.batch_suffix}") == written
    assert [Replication.of_batch(batch_id) for batch_id in ("web/1", "3", "web/1~z")] == [None] * 3


def test_a_member_with_data_is_absent_unless_its_entry_is_readable() -> None:
    roster = roster_of(**{name: member("a", ZONED) for name in "PJALX"}, empty=member("a"))
    assert roster.absent(RingDesc.of(instance(state, [], state) for state in "PJAL")) == dict.fromkeys("PJX", "a")


@pytest.mark.parametrize(
    ("lost", "peer", "is_asked"),
    [
        (member("a", ZONED), member("b"), True),
        (member("a"), member("b", Replication(2, True)), True),
        (member("a", ZONED), member("a", ZONED), False),
        (member("a", ZONED), member("a", UNZONED), True),
        (member("", ZONED), member("", ZONED), True),
        (member("a", UNREPLICATED), member("b", UNREPLICATED), False),
    ],
)
def test_a_loss_concerns_the_members_that_may_share_writes(
    lost: RosterMember, peer: RosterMember, is_asked: bool
) -> None:
    roster = roster_of(lost=lost, peer=peer)
    assert repairs(roster.after_loss("lost")) == ({"peer": "lost may have lost data"} if is_asked else {})
    assert repairs(roster.after_forgetting("lost")) == ({"peer": "lost was forgotten"} if is_asked else {})
    assert roster.after_forgetting("lost").members.keys() == {"peer"}


def test_forgetting_an_unknown_name_concerns_all_and_one_that_has_left_no_one() -> None:
    left = BASE.without("a")
    assert left.departed == {"a": member("a")}
    assert repairs(left.after_forgetting("unknown")).keys() == {"a", "b"}
    assert left.after_forgetting("unknown").departed["unknown"] == RosterMember("")
    assert left.after_forgetting("a") == left.without("a") == left
    assert NO_ROSTER.after_forgetting("a") == NO_ROSTER


def test_a_repeated_loss_is_a_new_request() -> None:
    assert BASE.after_loss("a").members["b"] != replace(BASE, version=6).after_loss("a").members["b"]


def test_a_member_returns_with_the_position_and_the_repair_of_its_tombstone() -> None:
    returned = changed(BASE, "a", repair=REPAIR).without("a").with_member("a", RosterMember("second"))
    assert returned.members["a"] == replace(member("a", repair=REPAIR), incarnation="second", predecessors=("first",))
    assert not returned.departed


@pytest.mark.parametrize(
    ("before", "after", "is_move"),
    [
        (("a", 7), ("a", 7), False),
        (("", None), ("a", 7), False),
        (("a", None), ("a", 7), False),
        (("a", None), ("c", 7), True),
        (("a", 7), ("a", 8), True),
        (("a", 7), ("c", 7), True),
    ],
)
def test_a_move_concerns_all_but_a_first_position_no_one(before: tuple, after: tuple, is_move: bool) -> None:
    moved = changed(BASE, "a", zone=before[0], tokens_checksum=before[1]).with_position("a", *after)
    assert (moved.members["a"].zone, moved.members["a"].tokens_checksum) == after
    assert repairs(moved) == dict.fromkeys("ab" * is_move, "a changed its zone or tokens")


def test_the_newest_tombstones_and_predecessors_are_retained() -> None:
    roster, names = BASE, [str(number) for number in range(MAX_DEPARTED + 2)]
    for name in names:
        roster = restarted(roster, "a", name).without(name)
    assert list(roster.departed) == list(roster.union(BASE.without("old")).departed) == names[2:]
    assert list(roster.members["a"].lineage) == names[-MAX_PREDECESSORS - 1 :]


def test_a_lower_version_or_a_missing_member_shows_lost_updates() -> None:
    grown = BASE.with_member("c", member("c"))
    assert BASE.lacks_updates_of(replace(BASE, id="other", version=6))
    assert BASE.lacks_updates_of(grown)
    assert not BASE.lacks_updates_of(replace(grown, id="other"))
    assert not BASE.without("a").lacks_updates_of(BASE)


def test_of_two_states_of_one_history_the_later_wins_and_starts_no_repair() -> None:
    history = [roster_of(b=member("b", ZONED)), BASE]
    for incarnation in ("second", "", "third", "", "third", ""):  # the third is forgotten while it runs, and returns
        history.append(restarted(history[-1], "a", incarnation) if incarnation else history[-1].without("a"))
    history = [replace(state, version=version) for version, state in enumerate(history)]
    for earlier, later in itertools.combinations_with_replacement(history, 2):
        assert earlier.merged(later, is_outdated=True) == later.merged(earlier) == later


def test_a_tombstone_removes_no_process_that_it_did_not_know() -> None:
    left, running = restarted(BASE, "a").without("a"), restarted(BASE, "a", "unknown")
    for merged in (left.merged(running), running.merged(left)):
        assert merged.members["a"].incarnation == "unknown"
        assert repairs(merged) == dict.fromkeys("ab", "a may have lost data")
    assert running.merged(restarted(BASE, "a")).members["a"].incarnation == "unknown"


def test_a_restart_counts_as_a_loss_if_its_roster_lacked_members_or_writes_or_was_outdated() -> None:
    own = restarted(BASE, "a")
    assert repairs(own.merged(BASE.with_member("c", member("c")))).keys() == {"a", "b", "c"}
    assert repairs(own.merged(BASE, is_outdated=True)).keys() == {"a", "b"}
    merged = own.merged(changed(BASE, "b", replications=frozenset({UNZONED})))
    assert repairs(merged).keys() == {"a", "b"}
    assert merged.members["b"].replications == {ZONED, UNZONED}


def test_a_merge_restores_a_position_and_notices_a_move() -> None:
    unplaced = changed(BASE, "a", zone="", tokens_checksum=None)
    assert unplaced.merged(BASE) == BASE.merged(unplaced) == BASE
    merged = BASE.merged(changed(BASE, "a", zone="c"))
    assert repairs(merged) == dict.fromkeys("ab", "a changed its zone or tokens")
    assert merged.members["a"].zone == "a"


def test_a_merge_drops_a_repair_only_if_a_later_state_of_the_same_roster_has_finished_it() -> None:
    repairing, later = changed(BASE, "a", repair=REPAIR), replace(BASE, version=6)
    assert repairing.merged(later) == later
    for copy in (BASE, repairing, replace(later, id="other")):
        assert repairing.merged(copy).members["a"].repair == REPAIR
    assert restarted(repairing, "b").merged(later).members["a"].repair == REPAIR
    assert BASE.merged(replace(repairing, version=6)).members["a"].repair == REPAIR
    for own in (BASE, BASE.without("a"), changed(BASE, "a", repair=Repair("another", 2))):
        assert own.merged(repairing).record("a").repair == Repair("a cause", 5)


def test_a_restored_roster_supersedes_only_earlier_states_of_its_copy() -> None:
    restored = replace(BASE, id="new", version=9, restored_from=(BASE.id, 7))
    assert restored.supersedes(changed(BASE, "a", repair=REPAIR))
    assert restored.merged(BASE).supersedes(BASE)
    for other in (replace(BASE, version=8), replace(BASE, id="other"), restarted(BASE, "a"), BASE.without("b")):
        assert not restored.supersedes(other)
    assert not replace(restored, restored_from=None).supersedes(BASE)
