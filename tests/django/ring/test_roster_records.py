"""The copy of the roster in the database."""

from ingest.adapters.cluster.roster_records import OrmRosterArchive
from ring.core.roster import NO_ROSTER, Roster, RosterMember


def test_concurrent_updates_are_both_stored_and_other_rings_are_unaffected(db: None) -> None:
    archive = OrmRosterArchive("ours")

    def interrupted(roster: Roster) -> Roster:
        archive.update(lambda other: other.with_member("a", RosterMember("1")))
        return roster.with_member("b", RosterMember("2"))

    archive.update(interrupted)
    assert archive.load().members.keys() == {"a", "b"}
    assert OrmRosterArchive("theirs").load() == NO_ROSTER
