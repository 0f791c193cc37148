"""Each table covers all kinds."""

from ingest.insights.findings.checks import CHECKS
from ingest.insights.findings.kinds import FINDING_LABELS, SYMPTOM_TRAITS, FindingKind, SymptomKind


def test_every_kind_has_its_row() -> None:
    assert FINDING_LABELS.keys() == set(FindingKind)
    assert SYMPTOM_TRAITS.keys() == set(SymptomKind)


def test_no_two_checks_share_their_stored_rows() -> None:
    assert len({check.name for check in CHECKS}) == len(CHECKS)
