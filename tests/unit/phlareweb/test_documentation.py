"""Every setting is described, and has an effect."""

import re
import tomllib
from dataclasses import fields
from pathlib import Path

from ingest.config import IngestConfig
from ingest.profiles.tenant_limits.limit_table import LIMIT_TABLE
from phlareweb.server.config.tenant_limits import variable_name
from phlareweb.settings import PHLARE_ENVIRONMENT

ROOT = Path(__file__).resolve().parents[3]


def words_of_code(pattern: str, *folders: str) -> set[str]:
    """Return what the group of a pattern finds in all files of some folders."""
    files = (path for folder in folders for path in (ROOT / folder).rglob("*.py"))
    return {word for path in files for word in re.findall(pattern, path.read_text(encoding="utf-8"))}


def test_every_variable_is_described_once_and_no_other_is():
    sections = tomllib.loads(
        (ROOT / "phlareweb" / "server" / "config" / "descriptions.toml").read_text(encoding="utf-8")
    )
    of_limits = {variable_name(info) for info in LIMIT_TABLE}
    declared = {name.removesuffix("_FILE") for name in PHLARE_ENVIRONMENT.declared} - of_limits
    assert sorted(name for section in sections.values() for name in section) == sorted(declared)


def test_every_field_of_the_configuration_has_an_effect():
    unread = {field.name for field in fields(IngestConfig)} - words_of_code(r"\.(\w+)", "ingest", "phlareweb")
    assert unread == set(), "nothing reads them"
