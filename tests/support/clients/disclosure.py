"""What the manual says that the Python profiler sends."""

import re
from functools import cache
from pathlib import Path

_ROOT = Path(__file__).parents[3]


@cache
def disclosed_names() -> frozenset[str]:
    """Return everything that is set as code in the section "What it sends"."""
    page = (_ROOT / "docs/explanation/profiler-in-production.md").read_text("utf-8")
    return frozenset(re.findall(r"`([^`\n]+)`", page.partition("## What it sends")[2].partition("\n## ")[0]))


@cache
def profiler_source() -> str:
    """Return all Python code of the profiler."""
    return "".join(path.read_text("utf-8") for path in sorted((_ROOT / "phlareweb/agent").rglob("*.py")))
