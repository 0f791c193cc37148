"""The upload page against a real cluster. Files are drawn, compared or rejected, and stored only on request."""

import json
import re
from pathlib import Path
from urllib.parse import urlencode

import pytest
from playwright.sync_api import Page, Route, expect

from tests.support.browser import controls
from tests.support.browser.screens import PHONE, OpenPage, fits_its_width, picture, screens
from tests.support.browser.status import has_status
from tests.support.cluster.cluster import Cluster
from tests.support.profiles.pprof_model import Profile, Sample

pytestmark = pytest.mark.release

BEFORE = "main;work;parse 30\nmain;work;hash 20\nmain;idle 50\nmain;work;old 5\n"
AFTER = "main;work;parse 60\nmain;work;hash 20\nmain;idle 30\nmain;work;new 12\n"
#: Two threads with samples, which give one profile each.
SPEEDSCOPE = {
    "$schema": "https://www.speedscope.app/file-format-schema.json",
    "shared": {"frames": [{"name": "run"}, {"name": "wait"}]},
    "profiles": [
        {
            "type": "sampled",
            "name": name,
            "unit": "seconds",
            "startValue": 0,
            "endValue": weight,
            "samples": [[0, 1]],
            "weights": [weight],
        }
        for name, weight in (("first", 2), ("second", 3))
    ],
}

#: What `go tool pprof -diff_base` writes: one function takes 40 more, another 20 less.
DIFFERENCE = Profile([Sample((("more", "a.go", 1),), (40,)), Sample((("less", "a.go", 2),), (-20,))]).encode()
#: A diff in which every value is negative.
FALL = Profile([Sample((("less", "a.go", 2),), (-20,))]).encode()


@pytest.fixture
def files(tmp_path: Path) -> dict[str, Path]:
    made = {
        "before.folded": BEFORE,
        "after.folded": AFTER,
        "broken.folded": "a;b 1\na;c x\n",
        "threads.json": json.dumps(SPEEDSCOPE),
        "letter.txt": "Dear all,\nhow are you?\n",
    }
    for name, text in made.items():
        (tmp_path / name).write_text(text, encoding="utf-8")
    return {name: tmp_path / name for name in made}


def bring(page: Page, *paths: Path) -> None:
    page.locator("#picker").set_input_files(list(paths))
    has_status(page, "loaded", "failed")


def services(cluster: Cluster) -> list[str]:
    _, body, _ = cluster.request("GET", "/api/v1/labels/service_name/values?from=now-1h")
    names: list[str] = json.loads(body)["names"]
    return names


def test_negative_values_are_omitted_with_a_warning_and_advice(page: Page, tmp_path: Path) -> None:
    for name, data in (("difference.pb", DIFFERENCE), ("fall.pb", FALL)):
        (tmp_path / name).write_bytes(data)
    page.goto("/upload")
    bring(page, tmp_path / "difference.pb")
    notice = page.locator("#file-list .notice.warn")
    expect(notice).to_have_text(re.compile("^1 negative sample "))
    expect(page.locator("#single-total")).to_have_text(re.compile("^40 .*in 1 .*stack$"))
    page.get_by_role("button", name="Remove difference.pb").click()
    bring(page, tmp_path / "fall.pb")
    expect(page.locator("#file-list .notice.bad")).to_contain_text("1 negative sample ")


def test_notes_and_truncation_are_shown_with_the_file(page: Page, tmp_path: Path) -> None:
    calls = [{"ph": "X", "name": f"level{depth}", "ts": 0, "dur": 5000 - depth} for depth in range(1005)]
    (tmp_path / "trace.json").write_text(json.dumps({"traceEvents": calls, "viztracer_metadata": {"overflow": True}}))
    page.goto("/upload")
    bring(page, tmp_path / "trace.json")
    expect(page.locator("#file-list .notice.warn")).to_contain_text("lost the earliest calls")
    expect(page.locator("#file-list")).to_contain_text("5 truncated stacks")  # those beyond 1 000 frames
    picture(page, "upload-notes", whole=False)


def test_a_file_is_drawn_with_its_own_numbers_and_not_stored(
    page: Page, cluster: Cluster, files: dict[str, Path]
) -> None:
    before = services(cluster)
    page.goto("/upload")
    expect(page.locator("#formats")).to_contain_text("py-spy")
    bring(page, files["before.folded"])
    expect(page.locator("#file-list")).to_contain_text("collapsed, 1 profile")
    expect(page.locator("#single-total")).to_have_text(re.compile("^105 in 4 .*stacks$"))
    expect(page.locator("#single canvas")).to_be_visible()
    first = page.locator("#functions [role=row]", has_text="idle")
    expect(first).to_contain_text("50")
    expect(first).to_contain_text("47.6 %")
    page.keyboard.press("/")
    page.keyboard.type("parse|hash")
    expect(page.locator("#found")).to_have_text("2 functions, 47.6 %")
    for key in ("ArrowDown", "ArrowDown", "s"):
        page.locator("#flame").press(key)
    expect(page.locator(".sandwich-heading")).to_have_text(re.compile(r"callers · \w+ · \d+, .* % · callees"))
    picture(page, "upload")
    assert services(cluster) == before


def test_an_ambiguous_rate_is_reported_at_its_field(page: Page, files: dict[str, Path]) -> None:
    page.goto("/upload")
    rate = page.get_by_label("Samples per second")
    rate.fill("1.000")
    rate.blur()
    assert "write 1 or 1000" in rate.evaluate("field => field.validationMessage")
    expect(rate).to_have_value("1.000")
    rate.fill("1 000")
    rate.blur()
    assert rate.evaluate("field => field.validity.valid")
    bring(page, files["before.folded"])
    has_status(page, "loaded")


def test_two_files_go_straight_to_a_comparison(page: Page, files: dict[str, Path]) -> None:
    page.goto("/upload?view=table&mode=absolute")
    bring(page, files["before.folded"], files["after.folded"])
    rows = page.locator(".changes tbody tr")
    expect(rows).to_have_count(7)
    cells = {row.locator("th").inner_text(): row.locator("td").all_inner_texts() for row in rows.all()}
    assert [text.strip() for text in cells["parse"]] == ["+30+100.0 %", "30", "60", "+30+100.0 %", "30", "60"]
    assert cells["new"][0] == "+12new"
    assert cells["old"][0] == "−5removed"
    page.get_by_role("button", name=controls.SWAP).click()
    expect(rows.filter(has_text="new").locator("td").first).to_have_text("−12removed")
    page.get_by_role("button", name=controls.OVERLAY).click()
    expect(page.locator(".diff-overlay canvas")).to_be_visible()
    picture(page, "upload-two")
    page.get_by_role("button", name="Remove before.folded").click()
    expect(page.locator("#single-total")).to_have_text(re.compile("^122 in 4"))


def test_adding_a_second_file_opens_a_comparison(page: Page, files: dict[str, Path]) -> None:
    page.goto("/upload")
    bring(page, files["before.folded"])
    expect(page.locator("#single")).to_be_visible()
    page.locator("#picker").set_input_files(files["after.folded"])
    expect(page.locator("#compare")).to_be_visible()
    expect(page.locator("#single")).to_be_hidden()


def test_several_profiles_of_a_file_are_tabs(page: Page, files: dict[str, Path]) -> None:
    page.goto("/upload")
    bring(page, files["threads.json"])
    expect(page.get_by_role("tab")).to_have_count(2)
    expect(page.locator("#single-total")).to_have_text(re.compile("^2 s in"))
    page.get_by_role("tab").first.focus()
    page.keyboard.press("ArrowRight")
    expect(page.get_by_role("tab", selected=True)).to_contain_text("second")
    expect(page.locator("#single-total")).to_have_text(re.compile("^3 s in"))


@pytest.mark.parametrize(
    ("name", "said"),
    [
        ("broken.folded", "this looks like collapsed, but line 2 ends in 'x', which is not a count"),
        ("letter.txt", "supported formats: pprof, collapsed"),
    ],
)
def test_an_unreadable_file_is_rejected_with_a_message(
    open_page: OpenPage, files: dict[str, Path], name: str, said: str
) -> None:
    page = open_page(expected=("400",))
    page.goto("/upload")
    bring(page, files[name])
    expect(page.locator("#file-list")).to_contain_text(said)
    expect(page.get_by_role("button", name=controls.RETRY)).to_have_count(0)  # a retry would send the same file
    picture(page, f"upload-{name.partition('.')[0]}")


def test_a_file_that_is_too_large_is_not_even_sent(page: Page, tmp_path: Path) -> None:
    (tmp_path / "huge.folded").write_bytes(b"a 1\n" * ((129 << 20) // 4))
    page.goto("/upload")
    expect(page.locator("#max-size")).to_contain_text("128 MiB")
    sent: list[str] = []
    page.on("request", lambda request: sent.append(request.url) if "inspect" in request.url else None)
    bring(page, tmp_path / "huge.folded")
    expect(page.locator("#file-list")).to_contain_text(re.compile("129 MiB.*128 MiB"))
    assert sent == []


def test_reading_can_be_cancelled_and_adding_a_file_does_not_cancel_it(page: Page, files: dict[str, Path]) -> None:
    held: list[Route] = []
    page.route("**/api/v1/inspect?**", lambda route: held.append(route))
    page.goto("/upload")
    page.locator("#picker").set_input_files(files["before.folded"])
    has_status(page, "loading")
    page.unroute("**/api/v1/inspect?**")
    page.locator("#picker").set_input_files(files["after.folded"])  # both files are read now
    expect(page.locator("#compare")).to_be_visible()
    expect(page.locator("#file-list .notice")).to_have_count(0)
    page.route("**/api/v1/inspect?**", lambda route: held.append(route))
    page.get_by_role("button", name="Remove after.folded").click()
    page.locator("#picker").set_input_files(files["threads.json"])
    page.locator(".waiting").get_by_role("button", name=controls.CANCEL).click()
    expect(page.locator("#file-list .notice.bad")).to_be_visible()
    page.unroute("**/api/v1/inspect?**")
    page.get_by_role("button", name=controls.RETRY).click()
    expect(page.locator("#file-list")).to_contain_text("speedscope")


def test_a_profile_is_pasted_or_dropped(page: Page) -> None:
    page.goto("/upload")
    send = """([kind, text]) => {
      const data = new DataTransfer();
      if (kind === 'paste') data.setData('text/plain', text);
      else data.items.add(new File([text], 'dropped.folded'));
      document.querySelector('#drop').dispatchEvent(kind === 'paste'
        ? new ClipboardEvent('paste', { clipboardData: data, bubbles: true })
        : new DragEvent('drop', { dataTransfer: data, bubbles: true, cancelable: true }));
    }"""
    page.evaluate(send, ["paste", BEFORE])
    expect(page.locator("#file-list")).to_contain_text("pasted text")
    expect(page.locator("#single")).to_be_visible()
    page.evaluate(send, ["drop", AFTER])
    expect(page.locator("#compare")).to_be_visible()
    expect(page.locator("#file-list")).to_contain_text("dropped.folded")


def test_a_file_is_stored_on_request(page: Page, cluster: Cluster, files: dict[str, Path]) -> None:
    page.goto("/upload")
    bring(page, files["after.folded"])
    page.get_by_role("button", name=controls.SAVE_FILE).click()
    expect(page.get_by_label(controls.SERVICE_NAME)).to_have_value("after")
    page.get_by_label(controls.SERVICE_NAME).fill("saved-in-a-test")
    page.get_by_role("dialog").get_by_role("button", name=controls.SAVE, exact=True).click()
    expect(page.locator("#file-list .notice.ok")).to_contain_text("1 profile")
    query = urlencode({"query": '{service_name="saved-in-a-test"}', "profile_type": "process_cpu:samples:count::"})
    status, body, _ = cluster.request("GET", f"/api/v1/flamegraph?{query}")
    assert (status, json.loads(body).get("total")) == (200, 122)
    expect(page.get_by_role("link", name="Explore").last).to_have_attribute("href", re.compile("saved-in-a-test"))


def test_files_without_anything_in_common_are_not_compared(page: Page, files: dict[str, Path]) -> None:
    page.goto("/upload")
    bring(page, files["before.folded"], files["threads.json"])
    expect(page.locator("#notices .notice.warn")).to_be_visible()
    expect(page.locator("#compare")).to_be_hidden()


def test_files_fit_every_screen(open_page: OpenPage, files: dict[str, Path]) -> None:
    page = open_page(size=PHONE)
    page.goto("/upload")
    for screen in screens(page):
        assert fits_its_width(page), screen
        picture(page, f"upload-empty-{screen}")
    bring(page, files["before.folded"], files["after.folded"])
    expect(page.locator(".diff-overlay canvas")).to_be_visible()
    for screen in screens(page):
        assert fits_its_width(page), screen
        picture(page, f"upload-two-{screen}")


def save_as(page: Page, service: str, is_now: bool = True) -> None:
    page.get_by_role("button", name="Save…").click()
    page.get_by_label("Service name").fill(service)
    page.get_by_label("Use the current time").set_checked(is_now)
    page.locator("#save").get_by_role("button", name="Save").click()


@pytest.mark.parametrize(("tab", "total"), [("first", "2 s"), ("second", "3 s")])
def test_a_saved_file_opens_in_explore_as_it_was_shown(
    page: Page, files: dict[str, Path], tab: str, total: str
) -> None:
    """The second case saves to a service that already has the same profiles."""
    page.goto("/upload")
    bring(page, files["threads.json"])
    save_as(page, "threads-saved")
    link = page.get_by_role("link", name="Open in Explore")
    expect(link).to_have_attribute("href", re.compile(r"from=\d{13}&until=\d{13}&.*profile="))
    page.get_by_role("tab", name=tab).click()
    expect(page.locator("#single-total")).to_contain_text(total)
    link.click()
    expect(page.locator("#facts")).to_contain_text(f"{total} in 1 profile")
    picture(page, "upload-opened")


def test_the_memory_of_a_saved_file_opens_with_its_own_value(page: Page, tmp_path: Path) -> None:
    types = (("alloc_space", "bytes"), ("inuse_space", "bytes"))
    heap = Profile([Sample((("hold", "a.go", 1),), (8 << 20, 3 << 20))], types, ("space", "bytes"))
    (tmp_path / "heap.pb").write_bytes(heap.encode())
    page.goto("/upload")
    bring(page, tmp_path / "heap.pb")
    page.get_by_role("tab", name="3 MiB").click()
    save_as(page, "heap-saved")
    page.get_by_role("link", name="Open in Explore").click()
    expect(page.locator("#facts")).to_contain_text("3 MiB in use")


def test_a_good_file_replaces_one_that_failed(open_page: OpenPage, files: dict[str, Path]) -> None:
    page = open_page(expected=("400",))
    page.goto("/upload")
    bring(page, files["letter.txt"])
    has_status(page, "failed")
    page.locator("#picker").set_input_files(files["before.folded"])
    has_status(page, "loaded")
    expect(page.locator("#file-list .file-name")).to_have_text(["before.folded"])


def test_the_error_for_an_old_file_names_the_box_to_tick(open_page: OpenPage, tmp_path: Path) -> None:
    (tmp_path / "old.pb").write_bytes(Profile([Sample((("work", "a.go", 1),), (40,))], time_ns=10**18).encode())
    page = open_page(expected=("400",))
    page.goto("/upload")
    bring(page, tmp_path / "old.pb")
    save_as(page, "old-saved", is_now=False)
    expect(page.locator("#file-list .notice.bad")).to_contain_text("tick “Use the current time")
    picture(page, "upload-old", whole=False)
    save_as(page, "old-saved")
    expect(page.locator("#file-list .notice.ok")).to_contain_text("Saved 1 profile")
