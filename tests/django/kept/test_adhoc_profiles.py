"""adhocprofiles.v1.AdHocProfileService: only its own tenant can list, view and compare an uploaded file."""

import base64
import json
from collections.abc import Iterator

import pytest
from django.http import HttpResponse
from django.test import Client

from ingest.adapters.tenants.orm_adhoc import OrmAdHocProfiles
from ingest.saved_items import MAX_UPLOADS_BYTES
from tests.support.profiles.pprof import STACKS, pprof
from tests.support.singletons import override
from tests.support.site.fakes import default_settings

pytestmark = pytest.mark.django_db

HEAP = pprof({("main", "a"): 2}, sample_types=(("alloc_objects", "count"), ("alloc_space", "bytes")))


@pytest.fixture(autouse=True)
def tenants(settings) -> Iterator[None]:
    config = settings.INGEST
    fields = {name: getattr(config, name) for name in config.__dataclass_fields__}
    settings.INGEST = type(config)(**{**fields, "multitenancy_enabled": True})
    with override(tenant_settings=default_settings()):
        yield


def call(method: str, body: dict, tenant: str = "team-a") -> HttpResponse:
    return Client().post(
        f"/adhocprofiles.v1.AdHocProfileService/{method}", json.dumps(body), content_type="application/json",
        headers={"X-Scope-OrgID": tenant},
    )  # fmt: skip


def upload(content: bytes, name: str = "cpu.pb", **more: object) -> dict:
    response = call("Upload", {"name": name, "profile": base64.b64encode(content).decode(), **more})
    assert response.status_code == 200, response.content
    return response.json()


def test_an_upload_returns_its_flame_graph() -> None:
    response = upload(pprof())
    document = json.loads(response["flamebearerProfile"])
    assert document["flamebearer"]["numTicks"] == sum(STACKS.values())
    assert document["metadata"]["name"] == response["profileType"] == "cpu"
    assert (response["profileTypes"], response["name"]) == (["cpu"], "cpu.pb")
    assert response["id"].endswith("-cpu.pb")
    assert int(response["uploadedAt"]) > 1_700_000_000_000


def test_an_upload_is_listed_and_can_be_viewed_again() -> None:
    first, second = upload(pprof(), "a"), upload(b"main;x 3\nmain;y 4\n", "b")
    listed = call("List", {}).json()["profiles"]
    assert {one["id"] for one in listed} == {first["id"], second["id"]}
    again = call("Get", {"id": second["id"]}).json()
    assert json.loads(again["flamebearerProfile"])["flamebearer"]["numTicks"] == 7


def test_one_type_of_several_is_chosen() -> None:
    response = upload(HEAP)
    assert response["profileTypes"] == ["alloc_objects", "alloc_space"]
    chosen = call("Get", {"id": response["id"], "profileType": "alloc_space"}).json()
    assert json.loads(chosen["flamebearerProfile"])["metadata"]["units"] == "bytes"
    other = call("Get", {"id": response["id"], "profileType": "cpu"})
    assert (other.status_code, other.json()["code"]) == (400, "invalid_argument")


def test_the_number_of_nodes_is_limited_as_requested() -> None:
    response = upload(pprof(), maxNodes=1)
    assert json.loads(response["flamebearerProfile"])["flamebearer"]["names"] == ["total", "a", "other"]
    rejected = call("Get", {"id": response["id"], "maxNodes": 10**9})
    assert rejected.status_code == 400


def test_two_uploads_are_compared() -> None:
    left, right = upload(pprof()), upload(pprof({("a", "c"): 40}))
    response = call("Diff", {"leftId": left["id"], "rightId": right["id"]}).json()
    document = json.loads(response["flamebearerProfile"])
    assert (document["leftTicks"], document["rightTicks"], document["metadata"]["format"]) == (4, 40, "double")
    assert response["profileTypes"] == ["cpu"]


def test_files_without_a_type_in_common_are_not_compared() -> None:
    response = call("Diff", {"leftId": upload(pprof())["id"], "rightId": upload(HEAP)["id"]})
    assert (response.status_code, "in common" in response.json()["message"]) == (400, True)


def test_other_tenants_cannot_find_an_upload() -> None:
    response = upload(pprof())
    assert call("List", {}, "team-b").json() == {}
    assert call("Get", {"id": response["id"]}, "team-b").status_code == 404
    assert call("Diff", {"leftId": response["id"], "rightId": response["id"]}, "team-b").status_code == 404
    assert call("List", {}, "team-a|team-b").status_code == 400


def test_a_name_is_sanitized() -> None:
    response = upload(pprof(), '../é"\r\n' + "x" * 500)
    assert response["name"] == ".._____" + "x" * 193
    assert call("Get", {"id": response["id"]}).status_code == 200
    assert upload(pprof(), "")["name"] == "profile"


@pytest.mark.parametrize(
    ("method", "body"),
    [
        ("Upload", {"name": "a", "profile": "not base64!"}),
        ("Upload", {"name": "a", "profile": ""}),
        ("Upload", {"name": "a", "profile": base64.b64encode(b"\0\1\2").decode()}),
        ("Get", {}),
        ("Get", {"id": "../../etc"}),
        ("Diff", {"rightId": "x"}),
    ],
)
def test_an_unreadable_file_is_rejected(method: str, body: dict) -> None:
    response = call(method, body)
    assert (response.status_code, response.json()["code"]) == (400, "invalid_argument")


def test_an_unknown_id_is_not_found() -> None:
    response = call("Get", {"id": "01HZ-none"})
    assert (response.status_code, response.json()["code"]) == (404, "not_found")


def test_a_file_beyond_the_quota_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ingest.saved_items.MAX_UPLOADS_BYTES", 10)
    response = call("Upload", {"name": "a", "profile": base64.b64encode(pprof()).decode()})
    assert (response.status_code, response.json()["code"]) == (400, "invalid_argument")
    assert MAX_UPLOADS_BYTES > 10
    assert OrmAdHocProfiles(lambda: 0, lambda: "x").all("team-a") == ()
