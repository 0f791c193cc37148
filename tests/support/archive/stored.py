"""Builds a bucket as ingesters and compaction leave it, with known contents."""

from __future__ import annotations

import json
import re
import shutil
import warnings
from collections.abc import Iterable, Sequence
from pathlib import Path

import phlareweb
from ingest.operations.identity import DELETIONS_FOLDER
from ingest.profiles.labels.selector import parse_selector, selector_text
from ingest.storage.block.reader import Block
from ingest.storage.merge.compact import compact
from phlareweb.archive.reader import Archive
from phlareweb.common.time_units import NS_PER_HOUR
from tests.support.profiles.stack_model import plain
from tests.support.storage.merging import block_of, ulids
from tests.support.storage.pushes import Group, Sample

#: 2026-12-20 08:00 UTC.
MORNING_NS = 1_797_753_600 * 10**9
MINUTE_NS = 60 * 10**9
SERVICES = ("cart", "checkout", "mail")
STACKS = (
    ("main", "work", "parse"), ("main", "work"), ("main", "work", "parse", "work", "parse"), ("main", "idle"),
    ("init",), (),
)  # fmt: skip
DOCUMENT = Path(__file__).resolve().parents[3] / "docs" / "how-to" / "duckdb.md"


def profile(number: int) -> Group:
    """Return one profile of an endless CPU sequence: one per minute, services in rotation, one hour per version."""
    labels = (
        ("__name__", "process_cpu"),
        ("service_name", SERVICES[number % 3]),
        ("version", f"1.{4 + number // 60}.0"),
    )
    found = tuple(Sample(plain(*names), (1, milliseconds(number, at) * 10**6)) for at, names in enumerate(STACKS))
    return Group(found, number, MORNING_NS + number * MINUTE_NS, labels)


def milliseconds(number: int, stack: int) -> int:
    """Return the CPU time of a stack in a profile."""
    return number * (stack + 1) + 1


def upload(folder: Path, groups: Iterable[Group], first_ulid: int, replicas: int = 3) -> list[Path]:
    """Write the same profiles as blocks of several ingesters, and return the block folders."""
    name = ulids(first_ulid)
    folder.mkdir(parents=True, exist_ok=True)
    some = list(groups)
    return [folder / block_of(some, folder, name(), f"ingester-{number}").part_id for number in range(replicas)]


def merge(
    folder: Path, sources: Sequence[Path], first_ulid: int, with_sources: bool = False, rule: str = ""
) -> list[Path]:
    """Compact blocks into hourly blocks. ``with_sources`` leaves the source blocks in the bucket, as during the grace
    period.

    ``rule`` is the selector of the retention rule that applies to all series.
    """
    blocks = [Block.open(source) for source in sources]
    done = compact(blocks, NS_PER_HOUR, folder, ulids(first_ulid), rule_for=lambda _: rule)
    for source in () if with_sources else sources:
        shutil.rmtree(source)
    return [folder / meta.ulid for meta in done]


def record_deletion(bucket: Path, selector: str, start_ns: int, end_ns: int, tenant: str = "team-a") -> None:
    """Put a deletion into a bucket, with its selector in the form that the server stores."""
    matchers = parse_selector(selector)
    assert isinstance(matchers, tuple)
    folder = bucket / DELETIONS_FOLDER / tenant
    folder.mkdir(parents=True, exist_ok=True)
    record = {"tenant": tenant, "selector": selector_text(matchers), "start_ns": start_ns, "end_ns": end_ns}
    (folder / f"{len(list(folder.iterdir())):032x}.json").write_text(json.dumps(record))


def open_in_use(folder: Path | str, **selection: str) -> Archive:
    """Open the bucket of a server that the archive cannot flush, and ignore the warning about that."""
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", "Recent profiles may be missing")
        return phlareweb.open(folder, **selection)


def damage(path: Path) -> None:
    """Overwrite some bytes of a file's first page in place."""
    with path.open("r+b") as file:
        file.seek(40)
        file.write(bytes(byte ^ 0xFF for byte in path.read_bytes()[40:60]))


def queries() -> dict[str, str]:
    """Return the documentation's SQL queries, keyed by the heading above each."""
    sections = re.split(r"^## ", DOCUMENT.read_text(), flags=re.MULTILINE)[1:]
    return {section.splitlines()[0]: re.findall(r"```sql\n(.*?)```", section, re.DOTALL)[0] for section in sections}
