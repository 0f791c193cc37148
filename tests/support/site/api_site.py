"""A site in this process that stores pushes and answers queries, for the tests of the API."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from dataclasses import dataclass

import pytest
from django.http import HttpResponse
from django.test import Client

from ingest.inbox.buffer import InboxBuffer
from tests.support.singletons import override
from tests.support.site.fakes import MemoryDistributor, MemoryQuerier, default_settings


@dataclass
class Site:
    """A client of the site and the database behind it."""

    client: Client
    distributor: MemoryDistributor
    querier: MemoryQuerier
    now_ms: int
    inbox: InboxBuffer  #: the recorded pushes

    def call(self, path: str, body: object, codec: str = "json", **headers: str) -> HttpResponse:
        """Call an RPC; a dict is sent as JSON, a message as protobuf, bytes as they are."""
        if isinstance(body, dict):
            body = json.dumps(body)
        elif not isinstance(body, bytes):
            codec, body = "proto", body.SerializeToString()
        return self.post(path, body, f"application/{codec}", **headers)

    def post(self, path: str, body: str | bytes, content_type: str, **headers: str) -> HttpResponse:
        """Post a body. Django's client would omit the content type of an empty body."""
        return self.client.generic(
            "POST", f"/{path}", body, content_type=content_type, headers=headers, CONTENT_TYPE=content_type
        )

    def query(self, method: str, body: object, **headers: str) -> HttpResponse:
        """Call a method of the querier."""
        return self.call(f"querier.v1.QuerierService/{method}", body, **headers)

    def get(self, path: str, **parameters: object) -> HttpResponse:
        """Send a GET request to a REST endpoint."""
        return self.client.get(f"/api/v1/{path}", parameters)


@pytest.fixture
def site() -> Iterator[Site]:
    """The site with an empty database."""
    now_ms = time.time_ns() // 1_000_000
    distributor = MemoryDistributor(now_ms)
    querier = MemoryQuerier(distributor.rows, now_ms)
    inbox = InboxBuffer(lambda: now_ms)
    parts = {"distributor": distributor, "querier": querier, "inbox_buffer": inbox}
    with override(tenant_settings=default_settings(), **parts):
        yield Site(Client(raise_request_exception=True), distributor, querier, now_ms, inbox)
