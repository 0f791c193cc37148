"""Queries on the fast path, which bypasses most middleware, get the same responses as through the site."""

import base64
import itertools
from typing import Any

import pytest
from django.core.handlers.wsgi import WSGIHandler
from django.db import connection
from django.test import RequestFactory

from phlareweb.server.web.query_application import CONNECT_PATHS, PROMQL_PATHS, QueryApplication
from tests.support.site.access_site import Site
from tests.support.site.routes import Persona

#: Headers that differ per response, or that only pages need.
MAY_DIFFER = {"X-Request-ID", "X-Frame-Options"}


def call_application(
    application: Any, method: str, path: str, query: str, **meta: str
) -> tuple[str, dict[str, str], bytes]:
    environ = getattr(RequestFactory(), method)(path, {"query": query, "time": 60, "start": 60, "end": 120}).environ
    return response_of(application, {**environ, **meta})


def response_of(application: Any, environ: dict[str, Any]) -> tuple[str, dict[str, str], bytes]:
    started = []
    content = b"".join(application(environ, lambda *arguments: started.append(arguments)))
    [(status, headers)] = started
    assert "X-Request-ID" in dict(headers)
    # The site looks for a session even if there is none, which adds Cookie to the Vary header.
    return status, {name: text.replace(", Cookie", "") for name, text in headers if name not in MAY_DIFFER}, content


def no_site(*_arguments: object) -> list[bytes]:
    raise AssertionError("the request went through the site")


@pytest.mark.parametrize("path", PROMQL_PATHS)
@pytest.mark.parametrize("method", ["get", "post"])
def test_status_headers_and_body_match_the_site(site: Site, settings: Any, method: str, path: str) -> None:
    settings.ALLOWED_HOSTS = ["testserver"]
    tokens = [{"HTTP_AUTHORIZATION": f"Bearer {token}"} for token in (*site.tokens.values(), "wrong")]
    reader = {"HTTP_AUTHORIZATION": f"Bearer {site.tokens[Persona.QUERY_TOKEN]}"}
    statuses = set()
    for meta in [*tokens, {**reader, "HTTP_X_SCOPE_ORGID": "nobody"}]:
        for query in ("1 + 1", "1 +"):
            found = call_application(QueryApplication(no_site), method, path, query, **meta)
            assert found == call_application(WSGIHandler(), method, path, query, **meta)
            statuses.add(int(found[0].split()[0]))
    assert statuses == {200, 400, 401, 403}
    assert call_application(QueryApplication(no_site), method, path, "1")[0].startswith("401")
    assert call_application(QueryApplication(no_site), method, path, "1", **reader, HTTP_HOST="other")[0].startswith(
        "400"
    )


def test_connect_responses_match_the_site(site: Site) -> None:
    statuses = set()
    for path, token in itertools.product(CONNECT_PATHS, (site.tokens[Persona.QUERY_TOKEN], "wrong")):
        direct, through_site = (
            response_of(
                one, RequestFactory().post(path, "{}", "application/json", HTTP_AUTHORIZATION=f"Bearer {token}").environ
            )
            for one in (QueryApplication(no_site), WSGIHandler())
        )
        assert direct == through_site
        statuses.add(int(direct[0].split()[0]))
    assert statuses == {200, 400, 401}


@pytest.mark.parametrize(
    "meta", [{"HTTP_COOKIE": "sessionid=1"}, {"HTTP_AUTHORIZATION": f"Basic {base64.b64encode(b'a:b').decode()}"}]
)
def test_a_request_that_may_have_a_session_takes_the_slow_path(meta: dict[str, str]) -> None:
    with pytest.raises(AssertionError, match="through the site"):
        call_application(QueryApplication(no_site), "get", PROMQL_PATHS[0], "1", **meta)


def test_a_pooled_connection_is_returned_after_each_query(monkeypatch: pytest.MonkeyPatch) -> None:
    given_back = []
    monkeypatch.setitem(connection.settings_dict, "MAX_CONNECTIONS", 1)
    monkeypatch.setattr("ingest.adapters.db.database.renew", lambda: given_back.append(True))
    call_application(QueryApplication(no_site), "get", PROMQL_PATHS[0], "1")
    assert given_back == [True]
