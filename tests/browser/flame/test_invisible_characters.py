"""Bidirectional controls and invisible characters in a name are shown escaped, and copied unchanged."""

import json

import pytest
from playwright.sync_api import Page, expect

TURNED = "\u202egnp.exe"
#: Records in ``got`` the text that the page copies.
CLIPBOARD = (
    "Object.defineProperty(navigator, 'clipboard', { value: { writeText: async (text) => { window.got = text; } } })"
)
#: Records the text that is drawn on the canvas.
WRITTEN = """() => {
  const { context } = stage.flame;
  const told = [];
  context.fillText = (text) => { told.push(text); };
  stage.flame.draw();
  delete context.fillText;
  return told;
}"""


@pytest.mark.parametrize(("name", "written"), [(TURNED, "[U+202E]gnp.exe"), ("", "(no name)"), ("a\tb", "a[U+0009]b")])
def test_invisible_characters_are_escaped_in_every_view(page: Page, name: str, written: str) -> None:
    payload = json.dumps({"names": ["total", name, "x"], "levels": [[0, 5, 0, 0], [0, 5, 3, 1], [3, 2, 2, 2]]})
    page.evaluate("(text) => stage.paint(text)", payload)
    assert written in page.evaluate(WRITTEN)
    for place in ("#functions", "#tree"):
        cell = page.locator(f"{place} [role=gridcell][title]").filter(has_text=written)
        expect(cell).to_have_attribute("title", written)
    page.locator("#flame canvas").hover(position={"x": 300, "y": 30})
    expect(page.locator("#flame .flame-tooltip strong")).to_have_text(written)
    page.evaluate(CLIPBOARD)
    for item in ("copy", "sandwich", "focus"):
        page.locator("#flame canvas").click(position={"x": 300, "y": 30}, button="right")
        menu = page.get_by_role("menu", name=written)
        expect(menu.locator("p")).to_contain_text(written)
        menu.locator(f"[value={item}]").click()
    assert page.evaluate("got") == name
    expect(page.locator(".sandwich-heading")).to_contain_text(f"callers · {written} ·")
    expect(page.locator("#trail")).to_contain_text(written)
    assert page.evaluate("stage.flame.transforms") == [{"kind": "focus", "name": name}]
    page.locator("#flame").focus()
    for _ in range(2):
        page.keyboard.press("ArrowDown")
    expect(page.locator("#flame .flame-live")).to_contain_text(written)
