"""Deletions by REST, by the command and in the admin: one implementation, for administrators of the tenant."""

import io
import json
import time
from urllib.parse import urlencode

import pytest
from django.contrib.auth.models import User
from django.core.management import CommandError, call_command
from django.test import Client

from ingest.adapters.catalogue.deletion_records import deletions_in
from ingest.models import AuditEntry, ProfileDeletion
from tests.support.singletons import override
from tests.support.site.access_site import Site
from tests.support.site.ready_ring import ReadyRing
from tests.support.site.routes import Persona

LEAKY = '{service_name="leaky"}'
DAY_MS = 86_400_000


def run(*arguments: str) -> str:
    out = io.StringIO()
    call_command("deletions", *arguments, stdout=out)
    return out.getvalue().strip()


def test_an_admin_deletes_by_rest_and_sees_what_was_deleted(site: Site) -> None:
    now_ms = time.time_ns() // 1_000_000
    query = urlencode({"query": f"process_cpu:cpu:nanoseconds:cpu:nanoseconds{LEAKY}", "from": now_ms - DAY_MS})
    response = site.call(Persona.ADMIN, "POST", f"/api/v1/deletions?{query}&dry_run=true")
    assert (response.status_code, response.json()) == (200, {"profiles": 0, "samples": 0})
    assert not ProfileDeletion.objects.exists()
    response = site.call(Persona.ADMIN, "POST", f"/api/v1/deletions?{query}")
    assert response.status_code == 201
    made = response.json()
    assert made["query"] == '{__profile_type__="process_cpu:cpu:nanoseconds:cpu:nanoseconds", service_name="leaky"}'
    assert (made["tenant"], made["from"], made["removed_at"]) == ("ours", now_ms - DAY_MS, None)
    assert made["until"] >= now_ms
    assert site.call(Persona.ADMIN, "GET", "/api/v1/deletions").json() == {"deletions": [made]}
    assert len(deletions_in("ours", 0, 2**62)) == 2, "CPU time and its surplus"
    assert deletions_in("theirs", 0, 2**62) == ()
    assert AuditEntry.objects.get(action="delete-profiles").actor == "admin"


@pytest.mark.parametrize(
    ("query", "words"),
    [
        ({"query": LEAKY}, "from"),
        ({"from": "now-1d"}, "query"),
        ({"query": LEAKY, "from": "now-1d", "util": "now-1h"}, "util: is no parameter."),
        ({"from": "now-1d", "query": "{leaky"}, "selector"),
        ({"from": "now-1d", "query": LEAKY, "until": 2_000_000_000_000_000}, "not in the future"),
    ],
)
def test_an_incomplete_request_deletes_nothing(site: Site, query: dict[str, str], words: str) -> None:
    response = site.call(Persona.ADMIN, "POST", f"/api/v1/deletions?{urlencode(query)}")
    assert response.status_code == 400
    assert words in response.json()["message"]
    assert not ProfileDeletion.objects.exists()


def test_the_command_counts_deletes_and_lists(site: Site) -> None:
    with override(ring=ReadyRing()):
        assert run("create", "ours", LEAKY, "--from", "now-1d", "--dry-run").startswith("0 profiles")
    assert run("list") == "0 deletions"
    assert f"ours  {LEAKY}  " in run("create", "ours", LEAKY, "--from", "now-1d", "--until", "now-1h")
    assert "being removed" in run("list", "ours")
    assert run("list", "theirs") == "0 deletions"
    [listed] = json.loads(run("list", "--json"))
    assert listed["until"] - listed["from"] == DAY_MS * 23 // 24
    for arguments, words in ((("{", "--from", "now"), "selector"), (("{}", "--from", "soon"), "soon")):
        with pytest.raises(CommandError, match=words):
            run("create", "ours", *arguments)


def test_a_superuser_deletes_in_the_admin_and_cannot_undo_a_deletion(site: Site) -> None:
    client = Client()
    client.force_login(User.objects.create_superuser("root", password="right"))
    form = {"tenant": "ours", "selector": LEAKY, "start": "now-1d", "end": "in a year"}
    pages = "/admin/ingest/profiledeletion"
    assert client.post(f"{pages}/add/", form).status_code == 200
    assert not ProfileDeletion.objects.exists()
    assert client.post(f"{pages}/add/", {**form, "end": "now", "confirmed": "yes"}).status_code == 302
    row = ProfileDeletion.objects.get()
    assert (row.tenant, row.selector, row.created_by) == ("ours", LEAKY, "root")
    assert LEAKY.replace('"', "&quot;") in client.get(f"{pages}/").content.decode()
    assert client.get(f"{pages}/{row.pk}/change/").status_code == 200
    assert client.post(f"{pages}/{row.pk}/delete/", {"post": "yes"}).status_code == 403
