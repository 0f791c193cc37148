"""The pages' script bundles stay within their size budgets, omit no module, and import in one direction."""

import gzip
import re
from functools import cache
from pathlib import Path

from phlareweb.server.web.bundling import BUNDLES, ON_DEMAND, Form, bundled

SCRIPTS = Path(__file__).resolve().parents[3] / "static" / "phlare"
#: The folders of scripts, from the top layer to the bottom; see static/README.md.
LAYERS = ("pages", "shell", "views", "query", "flame", "charts", "controls", "lib")
MAX_BYTES = 80_000
#: The gzipped size budget of each view that is loaded when it is first opened.
MAX_BYTES_ON_DEMAND = {
    "phlare/pages/alerts/alerts.js": 13_000,
    "phlare/pages/limits.js": 8_000,
    "phlare/pages/tokens.js": 5_500,
    "phlare/pages/graph/graph.js": 18_300,
    "phlare/charts/heatmap.js": 5_200,
    "phlare/views/function_view.js": 10_000,
    "phlare/query/origins_menu.js": 3_600,
    "phlare/pages/explore/graph_picture.js": 4_000,
    "phlare/pages/explore/side_by_side.js": 7_400,
    "phlare/pages/upload/time_order.js": 4_400,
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


def imports_of(script: Path) -> set[Path]:
    found = re.findall(r"(?:from |^import |import\()'(\.[^']+)'", script.read_text("utf-8"), re.MULTILINE)
    return {(script.parent / name).resolve() for name in found}


def test_every_module_is_reachable_from_a_bundle_or_an_on_demand_view() -> None:
    reached: set[Path] = set()
    waiting = {SCRIPTS.parent / name for name in BUNDLES | ON_DEMAND}
    while waiting:
        script = waiting.pop()
        reached.add(script)
        waiting |= imports_of(script) - reached
    assert set(SCRIPTS.rglob("*.js")) - reached == set()


def test_a_script_imports_only_from_its_own_folder_and_from_lower_layers() -> None:
    def layer(script: Path) -> int:
        return LAYERS.index(script.relative_to(SCRIPTS).parts[0])

    upward = [
        (script.name, imported.name)
        for script in SCRIPTS.glob("*/**/*.js")
        for imported in imports_of(script)
        if imported.parent != script.parent and layer(imported) <= layer(script)
    ]
    assert upward == []
