"""Links in the documentation lead to files, headings and functions that exist, and paths it names are there."""

import re
import subprocess
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[1]
_CODE_BLOCK = re.compile(r"^```.*?^```", re.MULTILINE | re.DOTALL)
_LINK = re.compile(r"!?\[([^\]]*)\]\(([^)\s]+)\)")
#: A path in text or in a command, from the root of the project.
_PATH = re.compile(r"(?<![\w/.-])(?:ingest|phlareweb|ring|tests)/[\w/]*\w(?:\.\w+)?")
_HEADING = re.compile(r"^#+ (.+)$", re.MULTILINE)


def pages() -> list[str]:
    """Return the Markdown files under version control, without the history in the changelog."""
    files = subprocess.run(["git", "ls-files", "*.md"], cwd=ROOT, capture_output=True, text=True, check=True).stdout
    return [name for name in files.splitlines() if name != "CHANGELOG.md"]


@cache
def anchors(page: Path) -> frozenset[str]:
    """Return the anchors that GitHub makes of the headings of a page."""
    headings = _HEADING.findall(_CODE_BLOCK.sub("", page.read_text(encoding="utf-8")))
    return frozenset(re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings)


def problem_with(page: Path, text: str, target: str) -> str | None:
    """Return what is wrong with a link, or None.

    If the link text is a name in backticks and the target is a Python file, that file must define the name.
    """
    path, _, anchor = target.partition("#")
    file = (page.parent / path).resolve() if path else page
    if not file.exists():
        return "does not exist"
    if anchor and anchor not in anchors(file):
        return "has no such heading"
    name = re.fullmatch(r"`([\w.]+)`", text)
    if name and file.suffix == ".py":
        source = file.read_text(encoding="utf-8")
        if missing := [
            one for one in name[1].split(".") if not re.search(rf"^(?: *(?:def|class) )?{one}\b", source, re.M)
        ]:
            return f"does not define {', '.join(missing)}"
    return None


@pytest.mark.parametrize("name", pages())
def test_every_relative_link_resolves(name: str) -> None:
    page = ROOT / name
    links = _LINK.findall(_CODE_BLOCK.sub("", page.read_text(encoding="utf-8")))
    found = {target: problem_with(page, text, target) for text, target in links if "://" not in target}
    assert {target: problem for target, problem in found.items() if problem is not None} == {}


@pytest.mark.parametrize("name", pages())
def test_every_path_that_is_named_exists(name: str) -> None:
    paths = _PATH.findall((ROOT / name).read_text(encoding="utf-8"))
    assert [path for path in paths if not (ROOT / path).exists()] == []


@pytest.mark.parametrize(
    ("text", "target", "problem"),
    [
        ("here", "test_docs.py", None),
        ("`problem_with`", "test_docs.py", None),
        ("here", "test_lost.py", "does not exist"),
        ("`problem_without`", "test_docs.py", "does not define problem_without"),
        ("here", "../README.md#no-such-heading", "has no such heading"),
    ],
)
def test_each_kind_of_broken_link_is_found(text: str, target: str, problem: str | None) -> None:
    assert problem_with(Path(__file__), text, target) == problem
