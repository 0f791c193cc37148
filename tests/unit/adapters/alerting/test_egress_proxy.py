"""The proxy relays plain requests and tunnels for Alertmanager only, and never to a forbidden network."""

from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import urlsplit

import pytest

from ingest.adapters.alerting.egress_proxy import EgressProxy
from ingest.text.networks import parse_blocklist
from tests.support.clients.scripted_server import ScriptedResponse, serving
from tests.support.waiting import HANG_SECONDS


def post(proxy: EgressProxy, url: str, is_tunnel: bool, authorization: bytes) -> int:
    headers, target = {"Proxy-Authorization": authorization.decode()}, urlsplit(url)
    with closing(HTTPConnection("127.0.0.1", proxy.server_address[1], timeout=HANG_SECONDS)) as connection:
        if is_tunnel:
            connection.set_tunnel(target.netloc, headers=headers)
        try:
            connection.request("POST", target.path if is_tunnel else url, b"alert", {} if is_tunnel else headers)
        except OSError as error:  # Tunnel connection failed: 403 ...
            return int(str(error).split()[3])
        return connection.getresponse().status


@pytest.mark.parametrize("is_tunnel", [False, True])
@pytest.mark.parametrize(
    ("forbidden", "has_secret", "status"), [("none", True, 200), ("private", True, 403), ("none", False, 407)]
)
def test_a_request_arrives_only_if_it_is_allowed(
    is_tunnel: bool, forbidden: str, has_secret: bool, status: int
) -> None:
    with serving(ScriptedResponse(200)) as chat, EgressProxy(parse_blocklist([forbidden])) as proxy:
        assert (
            post(proxy, f"{chat.url}/hook", is_tunnel, proxy.authorization if has_secret else b"Basic eDp5") == status
        )
    assert [(path, body) for path, _, body in chat.requests] == [("/hook", b"alert")] * (status == 200)
