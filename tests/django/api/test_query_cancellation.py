"""A page cancels a query by its id. Other requests can read a query's progress."""

import pytest

from ingest.adapters.read_path import query_progress
from ingest.querier.types import UnavailableError
from ingest.query_executor.progress import current
from ingest.scheduling.cancellation import check_wanted
from ingest.scheduling.errors import QueryCancelledError
from tests.support.singletons import override
from tests.support.site.api_site import Site

QUERY = "0b5c1f0e-5f0c-4c39-8a43-6a5f0f3a4d11"


class Keys:
    """A fake of the Redis commands that cancellation uses."""

    def __init__(self) -> None:
        self.stored: dict[str, bytes] = {}

    def set(self, name: str, value: bytes, ex: int) -> None:
        self.stored[name] = value

    def get(self, name: str) -> bytes | None:
        return self.stored.get(name)

    def exists(self, name: str) -> int:
        return name in self.stored


def read_until_nobody_waits() -> None:
    while True:
        check_wanted()


@pytest.fixture(autouse=True)
def keys(site: Site):
    with override(redis=Keys()):
        yield


def test_the_query_with_the_given_id_is_cancelled(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    def label_names(selection: object) -> object:
        assert site.client.delete(f"/api/v1/queries/{QUERY}").status_code == 204
        with pytest.raises(QueryCancelledError):
            read_until_nobody_waits()
        raise UnavailableError("The client cancelled the query.")

    monkeypatch.setattr(site.querier, "label_names", label_names)
    response = site.client.get("/api/v1/labels", headers={"Phlare-Query-Id": QUERY})
    assert (response.status_code, response.json()["message"]) == (503, "The client cancelled the query.")


def test_progress_reports_the_blocks_read(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    def progress() -> object:
        return site.client.get(f"/api/v1/queries/{QUERY}").json()

    def label_names(selection: object) -> object:
        current().begin(3)
        assert progress() == {"blocks_read": 0, "blocks": 0}
        current().add(2)
        assert progress() == {"blocks_read": 2, "blocks": 3}
        raise UnavailableError("Enough.")

    monkeypatch.setattr(site.querier, "label_names", label_names)
    monkeypatch.setattr(query_progress, "UPDATE_SECONDS", 0)
    assert site.client.get("/api/v1/labels", headers={"Phlare-Query-Id": QUERY}).json()["message"] == "Enough."


@pytest.mark.parametrize("name", ["", "mine", QUERY])
def test_an_id_alone_changes_nothing(site: Site, name: str) -> None:
    assert site.client.get("/api/v1/labels", headers={"Phlare-Query-Id": name}).status_code == 200


def test_only_a_valid_id_can_be_cancelled(site: Site) -> None:
    assert site.client.delete("/api/v1/queries/mine").status_code == 404
