"""Accessibility checks with axe-core."""

from __future__ import annotations

from typing import Any

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page, expect

#: The two of axe-core's four impact levels that prevent a user from using a page.
_SERIOUS = frozenset({"serious", "critical"})

#: Resolves when all finite animations have ended, because colours in mid-transition must not be checked.
_SETTLED = """() => Promise.allSettled(document.getAnimations()
  .filter((one) => one.effect.getComputedTiming().endTime !== Infinity).map((one) => one.finished)).then(() => true)"""

#: The only rule whose result depends on the theme. Running the other rules again would double the time.
COLOURS = "color-contrast"

#: Selects one element per text style (tag, colour, size and the ancestors' background colours). All rows of a table
#: have the same contrast, and checking every row takes longer than all other rules together.
_LOOKS = """() => {
  const numbers = new Map(), numberOf = (look) => numbers.get(look) ?? numbers.set(look, numbers.size + 1).get(look);
  const grounds = new WeakMap();
  function ground(node) {
    if (!node) return 0;
    if (!grounds.has(node)) {
      const { backgroundColor, backgroundImage, filter, opacity } = getComputedStyle(node);
      const behind = ground(node.parentElement);
      const own = [backgroundColor, backgroundImage, filter, opacity].join(' ');
      grounds.set(node, own === 'rgba(0, 0, 0, 0) none none 1' ? behind : numberOf(`${behind} ${own}`));
    }
    return grounds.get(node);
  }
  const kind = (node) => `${node.tagName} ${node.className} ${node.matches(':disabled, [aria-disabled=true]')}`;
  const isWritten = (one) => one.nodeType === Node.TEXT_NODE && one.data.trim();
  const isText = (node) => 'value' in node || [...node.childNodes].some(isWritten);
  const looks = new Map();
  for (const node of document.body.querySelectorAll('*')) {
    if (!isText(node) || !node.checkVisibility({ visibilityProperty: true })) continue;
    const { color, fontSize, fontWeight, textShadow } = getComputedStyle(node);
    const look = [ground(node), color, fontSize, fontWeight, textShadow, kind(node), kind(node.parentElement)].join();
    if (!looks.has(look)) looks.set(look, node);
  }
  return [...looks.values()];
}"""
_RUN = f"""async (all) => {{
  const common = {{ resultTypes: ['violations'] }};
  const run = async (context, options) => (await axe.run(context, {{ ...common, ...options }})).violations;
  const other = all ? await run(document, {{ rules: {{ '{COLOURS}': {{ enabled: false }} }} }}) : [];
  return [...other, ...await run(({_LOOKS})(), {{ runOnly: ['{COLOURS}'] }})];
}}"""


def in_light_colours(page: Page) -> None:
    """Render a page with the light colour scheme."""
    page.emulate_media(color_scheme="light")
    expect(page.locator("html")).to_have_attribute("data-theme", "light")


def violations(page: Page, only: str = "") -> list[str]:
    """Return a page's serious accessibility violations, one line each.

    Runs all axe-core rules, unless ``only`` restricts them, for example to :data:`COLOURS`.
    """
    page.evaluate(_SETTLED)
    if not page.evaluate("'axe' in window"):
        page.evaluate(Axe().axe_script)
    results: Any = page.evaluate(_RUN, only != COLOURS)
    return [
        f"{found['id']} ({found['impact']}): {found['help']}: {node['target']} {node.get('failureSummary', '')}"
        for found in results
        if found["impact"] in _SERIOUS
        for node in found["nodes"]
    ]
