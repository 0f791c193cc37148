"""docs/reference/configuration.md and the code say the same."""

import re
from dataclasses import fields
from pathlib import Path

from ingest.config import IngestConfig
from phlareweb.config.env import DeclaredVariable
from phlareweb.settings import PHLARE_ENVIRONMENT

ROOT = Path(__file__).resolve().parents[3]
ROW = re.compile(r"^\| `(PHLARE_\w+)` \| (.*?) ?\| (.+?) \| (.+) \|$", re.MULTILINE)


def documented() -> dict[str, DeclaredVariable]:
    """Return the rows of all tables."""
    text = (ROOT / "docs" / "reference" / "configuration.md").read_text(encoding="utf-8")
    rows = [DeclaredVariable(name, default, unit) for name, default, unit, _ in ROW.findall(text)]
    assert len(rows) == len({row.name for row in rows}), "a variable is documented twice"
    return {row.name: row for row in rows}


def words_of_code(pattern: str, *folders: str) -> set[str]:
    """Return what the group of a pattern finds in all files of some folders."""
    files = (path for folder in folders for path in (ROOT / folder).rglob("*.py"))
    return {word for path in files for word in re.findall(pattern, path.read_text(encoding="utf-8"))}


def test_every_variable_is_documented_with_its_default_and_unit_and_no_other_is():
    assert documented() == PHLARE_ENVIRONMENT.declared


def test_every_field_of_the_configuration_has_an_effect():
    unread = {field.name for field in fields(IngestConfig)} - words_of_code(r"\.(\w+)", "ingest", "phlareweb")
    assert unread == set(), "nothing reads them"
