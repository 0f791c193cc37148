"""A tenant's relabelling rule tester shows each step and saves nothing."""

import re
from html import unescape

import pytest

from ingest.models import AuditEntry, Tenant, TenantChange
from tests.support.site.admin_site import Admin, staff_with
from tests.support.site.page_text import html_of

OWN = "- {action: labeldrop, regex: pod}"
FORM = {
    "labels": "__name__=process_cpu\nservice_name=checkout\npod=a-1",
    "rules": OWN,
    "position": "first",
    "sample_type": "cpu/nanoseconds",
    "sample_type_rules": "",
}


def try_rules(site: Admin, **changed: str) -> str:
    response = site.superuser.post(f"/admin/ingest/tenant/{site.tenant.pk}/try-rules/", {**FORM, **changed})
    return unescape(html_of(response.content))


def outcome(page: str) -> str | None:
    """Return what happens to the series; None if no rules were run."""
    found = re.search(r'data-outcome="([\w-]+)"', page)
    return found[1] if found else None


def result(page: str) -> str:
    return page.partition('<pre id="result">')[2].partition("</pre>")[0].strip()


def test_the_tester_starts_with_the_rules_of_the_tenant(site: Admin) -> None:
    Tenant.objects.filter(pk=site.tenant.pk).update(ingestion_relabeling_rules=OWN)
    page = unescape(site.text(f"/admin/ingest/tenant/{site.tenant.pk}/try-rules/"))
    assert OWN in page
    assert outcome(page) is None


def test_each_rule_shows_its_effect(site: Admin) -> None:
    page = try_rules(site)
    assert outcome(page) == "stored"
    assert result(page) == "__name__=process_cpu\nservice_name=checkout"
    assert "removed pod=a-1" in page
    assert re.findall(r'data-rule="(\w+)"( class="is-changed")?', page) == [
        *[("default", "")] * 4,
        ("tenant", ' class="is-changed"'),
    ]


def test_server_rules_appear_at_their_configured_position(site: Admin) -> None:
    renames = "- {source_labels: [__name__], regex: memory, target_label: __name__, replacement: heap}"
    labels = "__name__=godeltaprof_memory\nservice_name=a"
    assert "__name__=heap" in result(try_rules(site, labels=labels, rules=renames))
    assert "__name__=memory" in result(try_rules(site, labels=labels, rules=renames, position="last"))
    assert "__name__=godeltaprof_memory" in result(try_rules(site, labels=labels, rules=renames, position="disabled"))


def test_a_dropped_series_is_reported(site: Admin) -> None:
    page = try_rules(site, rules="- {action: drop, source_labels: [service_name], regex: checkout}")
    assert outcome(page) == "dropped"
    assert result(page) == ""


def test_a_dropped_sample_type_is_named(site: Admin) -> None:
    rules = "- {action: drop, source_labels: [__type__], regex: samples}"
    page = try_rules(site, sample_type="samples/count", sample_type_rules=rules)
    assert outcome(page) == "sample-type-dropped"
    assert "samples/count" in page
    assert outcome(try_rules(site, sample_type_rules=rules)) == "stored"


@pytest.mark.parametrize(
    ("changed", "words"),
    [
        ({"rules": "- {action: nonsense}"}, "'nonsense'"),
        ({"rules": "{"}, "YAML"),
        ({"labels": "service_name"}, "Line 1"),
        ({"labels": "\n".join(f"l{number}=x" for number in range(101))}, "101"),
        ({"sample_type_rules": "- {action: labeldrop, regex: a}"}, "keep or drop"),
        ({"position": "middle"}, "not one of the available choices"),
    ],
)
def test_invalid_input_is_reported_with_a_message(site: Admin, changed: dict[str, str], words: str) -> None:
    page = try_rules(site, **changed)
    errors = " ".join(re.findall(r'class="admin-error" role="alert">(.*?)</p>', page, re.DOTALL))
    assert words in errors
    assert outcome(page) is None


def test_label_names_are_escaped(site: Admin) -> None:
    response = site.superuser.post(
        f"/admin/ingest/tenant/{site.tenant.pk}/try-rules/", {**FORM, "labels": "a=<script>alert(1)</script>"}
    )
    assert "<script>alert(1)" not in html_of(response.content)


def test_nothing_is_saved(site: Admin) -> None:
    before = (TenantChange.objects.count(), AuditEntry.objects.count())
    try_rules(site)
    assert Tenant.objects.get(pk=site.tenant.pk).ingestion_relabeling_rules is None
    assert (TenantChange.objects.count(), AuditEntry.objects.count()) == before


def test_the_tester_needs_the_permission_to_view_tenants(site: Admin) -> None:
    viewer = staff_with("viewer", "view_tenant")
    assert viewer.post(f"/admin/ingest/tenant/{site.tenant.pk}/try-rules/", FORM).status_code == 200
    assert site.superuser.get("/admin/ingest/tenant/9999/try-rules/").status_code == 302


@pytest.mark.parametrize(
    "written",
    [
        'process_cpu{service_name="checkout", pod="a-1"}',
        'process_cpu:cpu:nanoseconds:cpu:nanoseconds{service_name="checkout", pod="a-1"}',
        '{__name__="process_cpu", service_name="checkout", pod="a-1"}',
    ],
)
def test_a_series_is_accepted_in_the_notation_of_other_pages(site: Admin, written: str) -> None:
    assert result(try_rules(site, labels=written)) == "__name__=process_cpu\nservice_name=checkout"


def test_a_selector_of_many_series_is_rejected(site: Admin) -> None:
    page = try_rules(site, labels='{service_name=~"a.*"}')
    assert outcome(page) is None
    assert "service_name=~" in page
