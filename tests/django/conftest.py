"""Automatic fixtures for every Django test."""

import time
from collections.abc import Iterator
from typing import Any

import pytest
from django.http import HttpResponse
from django.test import Client

from tests.support.singletons import override
from tests.support.site.health import FixedHealth
from tests.support.site.ignored_tenant_ids import MemoryIgnoredTenantIds
from tests.support.site.openapi_check import problems_of
from tests.support.site.strict_templates import recording_missing_variables
from tests.support.site.upload_times import MemoryUploadTimes


@pytest.fixture(autouse=True)
def _all_is_well() -> Iterator[None]:
    """Pretend that the process has served for an hour, and skip service checks because no services run."""
    with override(
        health_watch=FixedHealth(),
        started_seconds=time.monotonic() - 3600,
        upload_times=MemoryUploadTimes(),
        ignored_tenant_ids=MemoryIgnoredTenantIds(),
    ):
        yield


@pytest.fixture(autouse=True)
def _responses_match_the_schema(monkeypatch: pytest.MonkeyPatch) -> None:
    """Validate every response in a test against the OpenAPI document."""
    original_request = Client.request

    def request(client: Client, **environ: Any) -> HttpResponse:
        response = original_request(client, **environ)
        problems = problems_of(environ["REQUEST_METHOD"], response)
        assert not problems, f"{environ['REQUEST_METHOD']} {environ['PATH_INFO']} {response.status_code}: {problems}"
        return response

    monkeypatch.setattr(Client, "request", request)


@pytest.fixture(autouse=True)
def _templates_lack_no_variable() -> Iterator[None]:
    """Fail a test in which a page uses a variable that its context does not have."""
    with recording_missing_variables() as missing:
        yield
    assert not missing, "\n".join(sorted(missing))
