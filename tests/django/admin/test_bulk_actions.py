"""Bulk actions explain their effect, wait for confirmation, and write an audit entry per row."""

from html import unescape

from ingest.models import ApiToken, AuditEntry, Tenant, TenantChange
from tests.support.site.admin_site import Admin, make_token, staff_with
from tests.support.site.page_text import html_of

TOKENS, TENANTS = "/admin/ingest/apitoken/", "/admin/ingest/tenant/"


def actions_since(last: int) -> list[tuple[str, str, str]]:
    entries = AuditEntry.objects.filter(id__gt=last).order_by("id")
    return list(entries.values_list("actor", "action", "tenant"))


def last_entry() -> int:
    return AuditEntry.objects.latest("id").id


def test_tokens_are_revoked_after_confirmation(site: Admin) -> None:
    tokens = [site.token, make_token("two", "theirs")]
    form = {"action": "revoke", "_selected_action": [token.pk for token in tokens]}
    before = last_entry()
    confirmation = unescape(html_of(site.superuser.post(TOKENS, form).content))
    assert "2 tokens" in confirmation
    assert all(str(token) in confirmation for token in tokens)
    assert ApiToken.objects.filter(revoked_at=None).count() == 2
    done = site.superuser.post(TOKENS, {**form, "confirmed": "yes"}, follow=True)
    assert "2 tokens" in html_of(done.content)
    assert not ApiToken.objects.filter(revoked_at=None).exists()
    assert sorted(actions_since(before)) == [("root", "revoke-token", "ours"), ("root", "revoke-token", "theirs")]
    again = site.superuser.post(TOKENS, form)
    assert again.status_code == 302, "there is nothing to confirm"


def test_limits_are_reset_to_the_defaults_after_confirmation(site: Admin) -> None:
    form = {"action": "reset_to_defaults", "_selected_action": [site.tenant.pk]}
    before = last_entry()
    confirmation = unescape(html_of(site.superuser.post(TENANTS, form).content))
    assert "1 tenant " in confirmation
    assert Tenant.objects.get(name="ours").own_limits() == {"max_profile_size_bytes": 8 << 20}
    site.superuser.post(TENANTS, {**form, "confirmed": "yes"})
    assert Tenant.objects.get(name="ours").own_limits() == {}
    newest = TenantChange.objects.latest("id")
    assert (newest.setting, newest.value, newest.changed_by) == ("max_profile_size_bytes", None, "root")
    assert actions_since(before) == [("root", "change-setting", "ours")]
    again = site.superuser.post(TENANTS, form)
    assert again.status_code == 302, "there is nothing to confirm"


def test_a_view_only_user_is_offered_no_bulk_action(site: Admin) -> None:
    viewer = staff_with("viewer", "view_apitoken", "view_tenant")
    form = {"action": "revoke", "_selected_action": [site.token.pk], "confirmed": "yes"}
    viewer.post(TOKENS, form)
    viewer.post(TENANTS, {**form, "action": "reset_to_defaults", "_selected_action": [site.tenant.pk]})
    assert ApiToken.objects.get(pk=site.token.pk).revoked_at is None
    assert Tenant.objects.get(name="ours").own_limits() != {}


def test_a_revoked_token_cannot_be_changed(site: Admin) -> None:
    site.superuser.post(TOKENS, {"action": "revoke", "_selected_action": [site.token.pk], "confirmed": "yes"})
    path = f"{TOKENS}{site.token.pk}/change/"
    assert 'name="_save"' not in site.text(path)
    assert site.superuser.post(path, {"name": "again", "can_push": "on"}).status_code == 403
    assert ApiToken.objects.get(pk=site.token.pk).name == "agents"
