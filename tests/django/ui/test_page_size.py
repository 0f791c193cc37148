"""The pages' script bundles stay within their size budgets, share common code in one file, and omit no module."""

from __future__ import annotations

import gzip
import re
from functools import cache
from pathlib import Path

from phlareweb.web.bundling import BUNDLES, ON_DEMAND, Form, bundled

SCRIPTS = Path(__file__).resolve().parents[3] / "static" / "phlare"
MAX_BYTES = 78_000
#: The gzipped size budget of each view that is loaded when it is first opened.
MAX_BYTES_ON_DEMAND = {
    "phlare/alerts.js": 13_000,
    "phlare/tokens.js": 5_500,
    "phlare/graph.js": 17_500,
    "phlare/heatmap.js": 5_200,
    "phlare/function_view.js": 10_000,
    "phlare/origins_menu.js": 3_600,
    "phlare/side_by_side.js": 7_400,
    "phlare/time_order.js": 4_400,
}


def bundles(forms: dict[str, Form]) -> dict[str, bytes]:
    found = {name: bundled(SCRIPTS.parent / name, form) for name, form in forms.items()}
    assert None not in found.values()
    return {name: content for name, content in found.items() if content is not None}


@cache
def sent() -> dict[str, bytes]:
    """Return the bundles that templates reference, as browsers get them."""
    return bundles(BUNDLES)


@cache
def sent_on_demand() -> dict[str, bytes]:
    return bundles(ON_DEMAND)


def test_the_initial_scripts_are_within_their_size_budget() -> None:
    sizes = {name: len(gzip.compress(content, 9)) for name, content in sent().items()}
    assert sum(sizes.values()) <= MAX_BYTES, sizes


def test_each_view_that_is_loaded_on_demand_is_small() -> None:
    sizes = {name: len(gzip.compress(content, 9)) for name, content in sent_on_demand().items()}
    assert {name: size for name, size in sizes.items() if size > MAX_BYTES_ON_DEMAND[name]} == {}


def test_bundles_import_only_the_on_demand_views() -> None:
    for name, content in (sent() | sent_on_demand()).items():
        others = re.sub(rb'import\([\w$]+\("on-demand"\)\.dataset', b"", content)
        assert not re.findall(rb"\bimport\b|\bfrom\s*['\"]\.", others), name


def test_the_template_lists_the_url_of_each_on_demand_view() -> None:
    template = (SCRIPTS.parents[1] / "templates" / "ingest" / "on_demand.html").read_text("utf-8")
    assert set(re.findall(r"static '([^']+)'", template)) == ON_DEMAND.keys()


def test_every_module_is_reachable_from_a_bundle_or_an_on_demand_view() -> None:
    modules = {path.name: path.read_text("utf-8") for path in SCRIPTS.glob("*.js")}
    reached: set[str] = set()
    waiting = {Path(one).name for one in BUNDLES | ON_DEMAND}
    while waiting:
        name = waiting.pop()
        reached.add(name)
        found = re.findall(r"(?:from |^import |import\()'\./([\w.]+)'", modules[name], re.M)
        waiting |= set(found) - reached
    assert modules.keys() - reached == set()
