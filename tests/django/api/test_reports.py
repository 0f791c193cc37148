"""Reports and comparisons have the same content as pages and as files, and names are escaped in every format."""

import html
import re
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner
from django.conf import settings as current

from ingest.profiles.stacks.frame_options import EVERY_FRAME
from ingest.querier.types import UnavailableError
from phlareweb.cli import server
from phlareweb.cli.main import cli
from tests.support.comparing.fortnight import BOTH, END_MS, USUAL, Fortnight
from tests.support.site.api_site import Site

pytestmark = pytest.mark.django_db
CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
SIDES = {"profile_type": CPU, "left_query": '{version="1.4"}', "right_query": '{version="1.5"}'}
SIDES |= {
    f"{side}_{edge}": time
    for side in ("left", "right")
    for edge, time in (("from", "2024-01-02"), ("until", "2024-01-05"))
}
HOSTILE = "<img src=x>[a](http://evil.example)|`@all\x1b[31m\u202e"


@pytest.fixture
def shop(site: Site) -> Site:
    repository = {"service_repository": "https://github.com/acme/shop", "service_git_ref": "v1"}
    Fortnight(site.distributor.rows).release("shop", 58, **repository).run("mail", BOTH)
    return site


def text_of(site: Site, path: str, **parameters: object) -> str:
    response = site.client.get(path, parameters)
    assert response.status_code == 200, response.content
    return response.content.decode()


@pytest.mark.parametrize("form", ["", "html", "markdown"])
@pytest.mark.parametrize(("path", "parameters"), [("/report", {"until": END_MS}), ("/report/diff", SIDES)])
def test_every_report_format_names_the_cause_and_links_to_its_source_line(
    shop: Site, path: str, parameters: dict[str, object], form: str
) -> None:
    found = text_of(shop, path, **parameters, format=form)
    assert "load_tax_rate is new: 50 % of CPU, called from serve." in found
    assert "https://github.com/acme/shop/blob/v1/load_tax_rate.py#L78" in found
    assert ('class="box-grew"' in found) == (form != "markdown")
    if form:
        assert text_of(shop, f"/api/v1{path}", **parameters, format=form) == found


@pytest.mark.parametrize("path", ["/report/diff", "/api/v1/report/diff"])
def test_a_focus_applies_to_the_flame_graphs_of_a_comparison_and_not_to_its_verdict(shop: Site, path: str) -> None:
    found = text_of(shop, path, **SIDES, focus="file:load_tax_rate.py")
    assert "load_tax_rate is new: 50 % of CPU, called from serve." in found
    assert "B, after, only stacks through load_tax_rate.py" in found
    focused = [operation for operation, sel, *_ in shop.querier.queries if getattr(sel, "frames", EVERY_FRAME).focused]
    assert focused == ["merge_stacktraces"] * 2


def test_the_file_is_self_contained_and_links_to_the_server(shop: Site) -> None:
    response = shop.get("report", until=END_MS, service="shop")
    assert response["Content-Disposition"] == 'attachment; filename="report-shop-2024-01-08.html"'
    assert response["Content-Security-Policy"] == "sandbox"
    found = response.content.decode()
    assert not re.search(r"<script|<link|<img|\bsrc=|url\(|@import", found)
    assert ".box-grew" in found
    assert {one.split("/")[2] for one in re.findall(r'href="([^"]*)"', found)} == {"testserver", "github.com"}


def test_the_downloads_of_a_page_cover_its_period(shop: Site) -> None:
    page = text_of(shop, "/report", service="shop", until="")
    ((start, until),) = set(re.findall(r'href="\?service=shop&amp;until=(\d+)&amp;from=(\d+)&amp;format=', page))
    assert int(start) - int(until) == 7 * 86_400_000
    assert not re.search(r"\bstyle=|<style", page)


@pytest.mark.parametrize("form", ["", "html", "markdown", "json"])
def test_names_are_escaped(site: Site, form: str) -> None:
    fortnight = Fortnight(site.distributor.rows).run(HOSTILE, range(-168, 50), version="1")
    fortnight.run(HOSTILE, range(50, 168), {**USUAL, HOSTILE: 2.0}, version=HOSTILE)
    for service in ("", HOSTILE):
        response = site.client.get(
            "/api/v1/report" if form else "/report", {"until": END_MS, "format": form, "service": service}
        )
        found = response.json()["text"] if form == "json" else response.content.decode()
        assert "is new: 50 % of CPU" in found
        if form in ("markdown", "json"):
            assert not re.search(r"<img|\(http://evil|@all", re.sub(r"`[^`\n]*`", "", found))
            tables = [block.splitlines() for block in found.split("\n\n") if block.startswith("|")]
            assert all(len({len(re.findall(r"(?<!\\)\|", row)) for row in table}) == 1 for table in tables)
        else:
            assert "<img" not in found
        assert not re.search("[\x1b\u202e]", re.sub(r'value="[^"]*"', "", found))


def test_costs_are_shown_if_a_price_is_set(shop: Site, settings) -> None:  # type: ignore[no-untyped-def]
    assert shop.get("report", until=END_MS, format="json").json()["cost"] is None
    settings.INGEST = replace(current.INGEST, core_hour_price=0.05)
    found = shop.get("report", until=END_MS, format="json").json()
    assert (found["cost"], found["changes"][0]["added_cores"]) == (pytest.approx(44.6), pytest.approx(2))
    assert "Cost: **44.60**" in found["markdown"]


@pytest.mark.parametrize(
    ("parameters", "why"),
    [
        ({"from": "now-1y"}, "92 days"),
        ({"from": "2024-01-08", "until": "2024-01-01"}, "before its end"),
        ({"from": "2199-01-01", "until": "2199-01-08"}, "in the past"),
        ({"until": "1970-01-02"}, "after 1970"),
        ({"until": "Tuesday"}, "Tuesday"),
        ({"format": "pdf"}, "html, markdown"),
    ],
)
@pytest.mark.parametrize("path", ["/report", "/api/v1/report"])
def test_an_invalid_report_request_is_rejected_with_a_message(
    shop: Site, path: str, parameters: dict[str, str], why: str
) -> None:
    response = shop.client.get(path, parameters)
    assert (response.status_code, why in html.unescape(response.content.decode())) == (400, True)


def test_a_page_reports_outages_and_missing_profiles(site: Site) -> None:
    assert "There are no CPU profiles in this period." in text_of(site, "/report", service="nobody")
    assert "The first selection has no profiles." in text_of(site, "/report/diff", **SIDES)
    site.querier.error = UnavailableError("No ingester answers.")
    response = site.client.get("/report")
    assert (response.status_code, b"No ingester answers." in response.content) == (503, True)


def test_a_page_and_its_links_use_the_tenant_in_the_url(site: Site, settings) -> None:  # type: ignore[no-untyped-def]
    settings.INGEST = replace(current.INGEST, multitenancy_enabled=True)
    Fortnight(site.distributor.rows, tenant="team-a").release("shop", 58)
    assert b"Select a tenant" in site.client.get("/report").content
    assert "shop" not in text_of(site, "/report", until=END_MS, tenant="team-b")
    links = re.findall(r'href="((?:/explore|/diff)?\?[^"]*)"', text_of(site, "/report", until=END_MS, tenant="team-a"))
    assert len(links) == 5
    assert all("tenant=team-a" in one for one in links)


def test_the_command_writes_markdown_or_the_named_file(
    shop: Site, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    def request(
        _server: server.Server, _method: str, path: str, parameters: server.Parameters
    ) -> server.ServerResponse:
        response = shop.client.get(path, dict(parameters))
        return server.ServerResponse(response.status_code, {}, response.content)

    def phlare(*arguments: str) -> tuple[int, str]:
        done = CliRunner().invoke(cli, ["report", "--url=http://profiles.example", "--until=2024-01-08", *arguments])
        return done.exit_code, done.output

    monkeypatch.setattr(server.Server, "request", request)
    assert phlare("--service=shop")[1].startswith("# shop: a week\n")
    assert phlare("-o", str(tmp_path / "week.html"))[0] == 0
    assert (tmp_path / "week.html").read_text().startswith("<!DOCTYPE html>")
    assert '"release": "1.5"' in phlare("--json")[1]
    assert phlare("--json", "--format=html")[0] == 2
    code, said = phlare("-o", str(tmp_path / "no" / "week.md"))
    assert (code, "cannot be written" in said) == (1, True)


@pytest.mark.parametrize(
    "times", [{}, {"until": END_MS}, {"from": END_MS - 86_400_000, "until": END_MS}, {"from": "now-1h"}]
)
def test_the_period_control_describes_and_keeps_the_shown_period(shop: Site, times: dict[str, object]) -> None:
    def choice_and_length(page: str) -> tuple[str, str, int]:
        [(value, label)] = re.findall(r'(?s)name="until">.*?<option value="([^"]*)" selected>([^<]*)', page)
        start_ms, end_ms = (int(re.findall(rf'[?;]{end}=(\d+)[^"]*format=html', page)[0]) for end in ("from", "until"))
        return value, label, end_ms - start_ms

    value, label, length_ms = choice_and_length(text_of(shop, "/report", service="shop", **times))
    assert (label == "Last 7 days") is (not times)
    submitted = shop.client.get("/report", {"service": "shop", "until": value}, follow=True)
    assert choice_and_length(submitted.content.decode())[::2] == (value, length_ms)
