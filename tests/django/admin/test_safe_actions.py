"""A form of the admin shows what it would lose first, overwrites nothing unseen, and acts once."""

import re
import time
from collections.abc import Iterator
from datetime import timedelta
from html.parser import HTMLParser
from typing import Any

import pytest
from django.contrib import admin
from django.contrib.auth.models import Group, Permission, User
from django.test import RequestFactory

from ingest.adapters.alerting.rule_records import save_groups
from ingest.adapters.tenants.token_records import take_over_token
from ingest.alerting.rules.groups import parse_groups
from ingest.models import ApiToken, AuditEntry, Membership, ProfileDeletion, RuleGroup, Tenant
from tests.support.singletons import override
from tests.support.site.admin_site import BY, Admin, make_block
from tests.support.site.fakes import MemoryQuerier, Row
from tests.support.site.page_text import html_of

RULES = "name: checkout\nrules:\n  - {alert: Up, expr: up > %d}\n"
#: For each model with a change form: what another user changes meanwhile.
OTHER_CHANGES = {
    Tenant: lambda: Tenant.objects.update(compactor_blocks_retention_period=timedelta(days=3650)),
    ApiToken: lambda: ApiToken.objects.update(can_query=True),
    Membership: lambda: Membership.objects.update(role="member"),
    RuleGroup: lambda: save_groups("ours", "shop", parse_groups(RULES % 2), BY),
    User: lambda: Membership.objects.update(role="member"),
    Group: lambda: Group.objects.get().permissions.set(Permission.objects.filter(codename="view_tenant")),
}


class FormValues(HTMLParser):
    """Collects what a browser would submit from the forms of a page."""

    def __init__(self, page: bytes) -> None:
        super().__init__()
        self.values: dict[str, list[str]] = {}
        self._select = self._textarea = ""
        self.feed(page.decode())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        found = {name: value or "" for name, value in attrs}
        name = found.get("name", "")
        if tag == "input" and name and (found.get("type") != "checkbox" or "checked" in found):
            self.values.setdefault(name, []).append(found.get("value", "on" if "checked" in found else ""))
        elif tag == "option" and "selected" in found:
            self.values.setdefault(self._select, []).append(found["value"])
        self._select = name if tag == "select" else self._select
        self._textarea = name if tag == "textarea" else ""

    def handle_data(self, data: str) -> None:
        if self._textarea:
            self.values[self._textarea], self._textarea = [data.removeprefix("\n")], ""


def form_of(site: Admin, path: str) -> dict[str, Any]:
    return FormValues(site.superuser.get(path).content).values


@pytest.fixture
def querier() -> Iterator[MemoryQuerier]:
    with override(querier=(found := MemoryQuerier([], 0))):
        yield found


def test_every_change_form_is_tested(site: Admin) -> None:
    admin.autodiscover()
    request = RequestFactory().get("/")
    request.user = User.objects.get(username="root")
    editable = {model for model, page in admin.site._registry.items() if page.has_change_permission(request)}
    assert editable == set(OTHER_CHANGES)


@pytest.mark.parametrize("model", OTHER_CHANGES)
def test_a_form_is_rejected_if_it_would_undo_a_change_made_since_it_was_opened(site: Admin, model: Any) -> None:
    Group.objects.create(name="operators")
    save_groups("ours", "shop", parse_groups(RULES % 1), BY)
    path = f"/admin/{model._meta.app_label}/{model._meta.model_name}/{model.objects.order_by('pk')[0].pk}/change/"
    assert site.superuser.post(path, form_of(site, path)).status_code == 302
    outdated = form_of(site, path)
    OTHER_CHANGES[model]()
    current = form_of(site, path)
    for _ in range(2):  # also after the form is shown again with its error
        rejected = site.superuser.post(path, outdated)
        assert "have changed since you opened this page" in html_of(rejected.content)
        outdated = FormValues(rejected.content).values
    assert form_of(site, path)["versions"] == current["versions"]
    assert site.superuser.post(path, current).status_code == 302


def test_a_period_that_deletes_blocks_is_saved_only_after_their_preview(site: Admin) -> None:
    path = f"/admin/ingest/tenant/{site.tenant.pk}/change/"
    form = {**form_of(site, path), "compactor_blocks_retention_period": "30d", "name": "renamed"}
    question = site.superuser.post(path, form)
    assert "The next run hides 1 block of 2 KiB" in html_of(question.content)
    assert Tenant.objects.get().compactor_blocks_retention_period is None
    for _ in range(2):
        assert site.superuser.post(path, FormValues(question.content).values).status_code == 302
    assert list(Tenant.objects.values_list("name", "compactor_blocks_retention_period")) == [("ours", timedelta(30))]


@pytest.mark.parametrize(
    ("model", "form"), [("tenant", {"name": "anonymus"}), ("rulegroup", {"tenant": "anonymus", "namespace": "a"})]
)
def test_a_misspelt_tenant_is_not_created_without_a_question(site: Admin, model: str, form: dict[str, str]) -> None:
    path = f"/admin/ingest/{model}/add/"
    page = html_of(site.superuser.post(path, {**form_of(site, path), **form}).content)
    assert "Did you mean anonymous?" in page
    assert "Multi-tenancy is off" in page
    assert (Tenant.objects.count(), RuleGroup.objects.count()) == (1, 1)


def test_adding_an_existing_rule_group_asks_before_it_replaces_the_rules(site: Admin) -> None:
    form = {"tenant": "ours", "namespace": "shop", "text": RULES % 1}
    question = site.superuser.post("/admin/ingest/rulegroup/add/", form)
    assert "Replace rule groups?" in html_of(question.content)
    assert "Up" not in RuleGroup.objects.get().definition
    site.superuser.post("/admin/ingest/rulegroup/add/", FormValues(question.content).values)
    assert "Up" in RuleGroup.objects.get().definition


def test_a_deletion_is_counted_first_and_then_made_once_for_the_counted_range(
    site: Admin, querier: MemoryQuerier
) -> None:
    path, form = "/admin/ingest/profiledeletion/add/", {"selector": '{a="b"}', "start": "now-1d", "end": "now"}
    assert "There is no tenant oure. Did you mean ours?" in html_of(
        site.superuser.post(path, {**form, "tenant": "oure"}).content
    )
    question = site.superuser.post(path, {**form, "tenant": "ours"})
    assert re.search(r"\d+ profiles, each counted once", html_of(question.content))
    assert ProfileDeletion.objects.count() == 1
    for _ in range(2):
        assert site.superuser.post(path, FormValues(question.content).values).status_code == 302
    counted, made = querier.queries[-1][1], ProfileDeletion.objects.get(selector='{a="b"}')
    assert (made.start_ns, made.end_ns) == (counted.start_ms * 10**6, (counted.end_ms + 1) * 10**6)


def test_submitting_a_form_again_shows_the_same_token_and_a_new_form_creates_another(site: Admin) -> None:
    path, fields = "/admin/ingest/apitoken/add/", {"name": "new", "tenant": "ours", "can_push": "on"}
    first, second = ({**form_of(site, path), **fields} for _ in range(2))
    pages = [site.superuser.post(path, form).content.decode() for form in (first, first, second)]
    shown = [re.findall(r"phl_\w{8}_[\w-]{43}", page)[0] for page in pages]
    assert shown[0] == shown[1] != shown[2]
    assert ApiToken.objects.filter(name="new").count() == 2


def test_a_missing_permission_is_explained(site: Admin) -> None:
    response = site.staff.get("/admin/ingest/tenant/")
    assert response.status_code == 403
    assert "A superuser can grant it" in html_of(response.content)


def test_a_period_is_confirmed_for_profiles_that_are_not_uploaded_yet(site: Admin, querier: MemoryQuerier) -> None:
    site.block.delete()
    querier.rows.append(Row("ours", (), time.time_ns() // 10**6 - 10 * 86_400_000, {}, b""))
    path = f"/admin/ingest/tenant/{site.tenant.pk}/change/"

    def save(period: str):
        return site.superuser.post(path, {**form_of(site, path), "compactor_blocks_retention_period": period})

    assert "1 profile, counted once per sample type, would be expired" in html_of(save("3d").content)
    assert Tenant.objects.get().compactor_blocks_retention_period is None
    assert save("90d").status_code == 302
    assert AuditEntry.objects.latest("id").detail == "compactor_blocks_retention_period: default -> 90d"


def _bulk(action: str, model: Any) -> tuple[str, dict[str, Any]]:
    path = f"/admin/{model._meta.app_label}/{model._meta.model_name}/"
    return path, {"action": action, "_selected_action": model.objects.order_by("pk")[0].pk}


#: For each confirmation: the request that leads to it, and a change of its facts. Deletions of rows follow below.
CONFIRMATIONS = {
    "retention": (
        lambda site: (
            f"/admin/ingest/tenant/{site.tenant.pk}/change/",
            {"compactor_blocks_retention_period": "30d"},
        ),
        lambda querier: make_block("01KATEST0000000000000000BB"),
    ),
    "replacement": (
        lambda site: ("/admin/ingest/rulegroup/add/", {"tenant": "ours", "namespace": "shop", "text": RULES % 1}),
        lambda querier: OTHER_CHANGES[RuleGroup](),
    ),
    "deletion": (
        lambda site: (
            "/admin/ingest/profiledeletion/add/",
            {"tenant": "ours", "selector": '{a="b"}', "start": "now-1d", "end": "now"},
        ),
        lambda querier: querier.rows.append(Row("ours", (("a", "b"),), time.time_ns() // 10**6 - 60_000, {}, b"")),
    ),
    "reset_to_defaults": (lambda site: _bulk("reset_to_defaults", Tenant), lambda querier: OTHER_CHANGES[Tenant]()),
    "revoke": (lambda site: _bulk("revoke", ApiToken), lambda querier: take_over_token(ApiToken.objects.get(), BY)),
    "take_over": (
        lambda site: _bulk("take_over", ApiToken),
        lambda querier: take_over_token(ApiToken.objects.get(), BY),
    ),
}


def test_every_bulk_action_is_tested(site: Admin) -> None:
    admin.autodiscover()
    assert {action for page in admin.site._registry.values() for action in page.actions or ()} <= set(CONFIRMATIONS)


@pytest.mark.parametrize("subject", CONFIRMATIONS)
def test_a_confirmation_is_repeated_if_its_facts_have_changed(
    site: Admin, querier: MemoryQuerier, subject: str
) -> None:
    request_of, change_facts = CONFIRMATIONS[subject]
    path, form = request_of(site)
    outdated = FormValues(site.superuser.post(path, form).content).values
    change_facts(querier)
    changes = AuditEntry.objects.count()

    again = site.superuser.post(path, outdated)

    assert "the consequences have changed" in html_of(again.content)
    assert AuditEntry.objects.count() == changes
    assert site.superuser.post(path, FormValues(again.content).values).status_code == 302
    assert AuditEntry.objects.count() > changes


@pytest.mark.parametrize("is_bulk", [False, True])
@pytest.mark.parametrize("model", [model for model in OTHER_CHANGES if model is not ApiToken])
def test_a_row_is_not_deleted_if_it_has_changed_since_the_question(site: Admin, model: Any, is_bulk: bool) -> None:
    Group.objects.create(name="operators")
    path, selection = _bulk("delete_selected", model)
    if not is_bulk:
        path, selection = f"{path}{selection['_selected_action']}/delete/", {}
    admin.autodiscover()
    rows = admin.site._registry[model].get_queryset(RequestFactory().get("/"))
    remaining = [rows.count()]

    for is_changed in (True, False):
        assert (site.superuser.post if is_bulk else site.superuser.get)(path, selection).status_code == 200
        if is_changed:
            OTHER_CHANGES[model]()
        site.superuser.post(path, {**selection, "post": "yes"})
        remaining.append(rows.all().count())

    assert remaining == [remaining[0], remaining[0], remaining[0] - 1]


@pytest.mark.parametrize("loss", ["is_superuser", "is_staff", "is_active", "account"])
@pytest.mark.parametrize("has_successor", [False, True])
def test_the_last_superuser_remains(site: Admin, loss: str, has_successor: bool) -> None:
    User.objects.create(username="successor", is_superuser=True, is_staff=True, is_active=has_successor)
    root = User.objects.filter(username="root", is_superuser=True, is_staff=True, is_active=True)
    path = f"/admin/auth/user/{root.get().pk}"

    if loss == "account":
        response = site.superuser.post(f"{path}/delete/", {"post": "yes"})
    else:
        form = {name: value for name, value in form_of(site, f"{path}/change/").items() if name != loss}
        response = site.superuser.post(f"{path}/change/", form)

    assert root.exists() is not has_successor
    assert ("No active superuser would remain" in html_of(response.content)) is not has_successor


def test_the_admin_changes_the_own_password_on_the_page_that_records_it(site: Admin) -> None:
    assert site.superuser.get("/admin/password_change/")["Location"] == "/accounts/password/"
