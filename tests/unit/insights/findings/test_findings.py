"""A dismissed finding stays hidden until it changes, and the worst finding comes first."""

from dataclasses import dataclass
from typing import Any

import msgspec
import pytest

from ingest.insights.findings.findings import Dismissal, Finding, worst_first
from ingest.insights.findings.kinds import FindingKind

SLOWER = Finding(kind=FindingKind.RELEASE, subject="shop 1.5", text="slower", path="/explore", since_ms=1000, size=10.0)
SEEN = Dismissal(SLOWER.id, SLOWER.size, 2000)


@dataclass
class Later:
    changes: dict[str, Any]
    is_hidden: bool


@pytest.mark.parametrize(
    "later",
    [
        Later({}, True),
        Later({"text": "slower by more", "size": 14.0}, True),
        Later({"size": 15.0}, False),
        Later({"since_ms": 2001}, False),
        Later({"subject": "shop 1.6"}, False),
    ],
    ids=["the same", "a little worse", "clearly worse", "it came back", "another release"],
)
def test_dismissed_finding_is_hidden_until_it_changes(later: Later) -> None:
    assert SEEN.hides(msgspec.structs.replace(SLOWER, **later.changes)) == later.is_hidden


def test_findings_are_sorted_by_kind_with_the_server_first_then_by_size() -> None:
    more = msgspec.structs.replace(SLOWER, subject="other", size=40.0)
    server = msgspec.structs.replace(SLOWER, kind=FindingKind.SERVER, size=1.0)
    silent = msgspec.structs.replace(SLOWER, kind=FindingKind.SILENT, size=99.0)
    assert worst_first([silent, SLOWER, more, server]) == [server, more, SLOWER, silent]
