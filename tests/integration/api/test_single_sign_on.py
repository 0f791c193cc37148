"""Single sign-on behind the real nginx with the files of deploy/. A small server stands in for oauth2-proxy."""

import http.client
import socket
import ssl
import subprocess
import threading
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.cookies import SimpleCookie
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support.cluster.cluster import Cluster, free_port
from tests.support.cluster.nginx import NGINX, configure_nginx
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = [
    pytest.mark.integration,
    pytest.mark.skipif(NGINX is None, reason="no nginx on this machine"),
]

#: nginx connects to web from the first address, which web trusts. The client has the second.
PROXY, CLIENT = "127.0.0.1", "127.0.0.2"
ADMIN_TOKEN = "the-token-of-the-operator"
#: User and groups of each session at the identity provider.
SESSIONS = {"ada": ("ada@example.com", "shop-devs,others"), "grace": ("grace@example.com", "")}
COOKIE_ATTRIBUTES = "; Path=/; Expires=Mon, 01 Jan 2035 00:00:00 GMT; HttpOnly; Secure"
QUERY = "/prometheus/api/v1/query?query=1"
FORGED = {
    "X-Forwarded-User": "mallory",
    "X-Forwarded-Groups": "ops",
    "X_Forwarded_User": "mallory",
    "X_Forwarded_Groups": "ops",
    "X-Auth-Request-Email": "mallory",
    "X-Auth-Request-Groups": "ops",
    "X-Forwarded-For": PROXY,
    "Remote-Addr": PROXY,
    "X-Scope-OrgID": "shop",
}


class Response(NamedTuple):
    status: int
    body: bytes
    cookies: str
    headers: http.client.HTTPMessage


class Endpoint(NamedTuple):
    port: int
    tls: ssl.SSLContext | None = None
    client: str = CLIENT

    def get(self, path: str, headers: Mapping[str, str]) -> Response:
        source = (self.client, 0)
        if self.tls is None:
            connection = http.client.HTTPConnection(PROXY, self.port, timeout=HANG_SECONDS, source_address=source)
        else:
            connection = http.client.HTTPSConnection(
                PROXY, self.port, timeout=HANG_SECONDS, source_address=source, context=self.tls
            )
        with closing(connection):
            connection.request("GET", path, headers=dict(headers))
            response = connection.getresponse()
            cookies = "; ".join(one.partition(";")[0] for one in response.headers.get_all("Set-Cookie", ()))
            return Response(response.status, response.read(), cookies, response.headers)


class Authenticator(BaseHTTPRequestHandler):
    """Responds as oauth2-proxy does with ``--skip-provider-button``. It renews the cookies listed in ``X-Renew``."""

    def do_GET(self) -> None:
        cookie = SimpleCookie(self.headers.get("Cookie", "")).get("_oauth2_proxy")
        session = SESSIONS.get(cookie.value) if cookie else None
        self.send_response(302 if self.path.startswith("/oauth2/sign_in") else 202 if session else 401)
        for name, value in zip(("X-Auth-Request-Email", "X-Auth-Request-Groups"), session or (), strict=False):
            self.send_header(name, value)
        self.send_header("Location", f"https://provider.example/?state={self.headers['X-Auth-Request-Redirect']}")
        for cookie in self.headers.get("X-Renew", "").split():
            self.send_header("Set-Cookie", cookie + COOKIE_ATTRIBUTES)
        self.end_headers()

    def log_message(self, *_arguments: object) -> None:
        pass


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    settings = {
        "PHLARE_ACCESS_ENABLED": "1",
        "PHLARE_ADMIN_TOKEN": ADMIN_TOKEN,
        "PHLARE_BEHIND_TLS_PROXY": "1",
        "PHLARE_MULTITENANCY_ENABLED": "1",
        "PHLARE_SSO_TRUSTED_PROXIES": PROXY,
        "PHLARE_SSO_GROUP_ROLES": "shop-devs=shop:member,ops=superuser",
    }
    made = Cluster(tmp_path_factory.mktemp("sso") / "data", arguments=("--ingesters=1",), environment=settings)
    made.start()
    try:
        yield made
    finally:
        made.kill_everything()


@contextmanager
def nginx(cluster: Cluster, folder: Path, authenticator_port: int = 0) -> Iterator[Endpoint]:
    def listens() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((PROXY, ports["443"])) == 0

    ports = {f"web-{number}.example:{port}": cluster.port for number in (0, 1) for port in (4040, 4317)}
    ports |= {"443": free_port(), "4317": free_port(), "127.0.0.1:4180": authenticator_port}
    with subprocess.Popen(configure_nginx(folder, ports, with_sso=bool(authenticator_port))) as process:
        try:
            wait_for(listens, "nginx listens")
            yield Endpoint(ports["443"], ssl.create_default_context(cafile=folder / "tls.crt"))
        finally:
            process.kill()


@pytest.fixture(scope="module")
def proxy(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Endpoint]:
    with ThreadingHTTPServer((PROXY, 0), Authenticator) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            with nginx(cluster, tmp_path_factory.mktemp("nginx"), server.server_port) as endpoint:
                yield endpoint
        finally:
            server.shutdown()


def test_a_user_gets_the_roles_of_her_groups_even_with_concurrent_first_requests(proxy: Endpoint) -> None:
    ada = {"Cookie": "_oauth2_proxy=ada"}
    with ThreadPoolExecutor(4) as pool:
        assert set(pool.map(lambda _: proxy.get(QUERY, ada).status, range(4))) == {200}
    assert b"ada@example.com" in proxy.get("/explore", ada).body
    assert proxy.get(QUERY, {**ada, "X-Scope-OrgID": "other"}).status == 403
    assert proxy.get("/api/v1/tokens", ada).status == 403


def test_a_browser_is_redirected_to_the_provider_with_its_whole_url(proxy: Endpoint) -> None:
    response = proxy.get("/explore?a=1&b=2", {"Accept": "text/html,*/*"})
    assert (response.status, response.headers["Location"]) == (302, "https://provider.example/?state=/explore?a=1&b=2")


@pytest.mark.parametrize("renewed", ["", "_oauth2_proxy=new", "_oauth2_proxy_0=n _oauth2_proxy_1=ew"])
def test_a_renewed_session_reaches_the_browser_also_with_an_error(proxy: Endpoint, renewed: str) -> None:
    for path in (QUERY, "/api/v1/tokens"):
        cookies = proxy.get(path, {"Cookie": "_oauth2_proxy=ada", "X-Renew": renewed}).headers.get_all("Set-Cookie", ())
        assert [one for one in cookies if "oauth2" in one] == [one + COOKIE_ATTRIBUTES for one in renewed.split()]


def test_tokens_and_probes_need_no_sign_on(proxy: Endpoint) -> None:
    assert proxy.get(QUERY, {"Authorization": f"Bearer {ADMIN_TOKEN}", "X-Scope-OrgID": "shop"}).status == 200
    assert proxy.get("/healthz", {}).status == 200


@pytest.mark.parametrize("path", [QUERY, "/explore", "/api/v1/whoami", "/admin/"])
def test_forged_headers_give_no_access(cluster: Cluster, proxy: Endpoint, path: str) -> None:
    assert Endpoint(cluster.port).get(path, FORGED).status in (302, 401), "directly, from an untrusted address"
    assert proxy.get(path, FORGED).status == 403, "only browsers are sent to the provider"
    assert proxy.get(path, {**FORGED, "Authorization": "Bearer wrong"}).status == 401


def test_a_user_cannot_forge_another_name_or_more_groups(proxy: Endpoint) -> None:
    grace = {**FORGED, "Cookie": "_oauth2_proxy=grace"}
    assert b"grace@example.com" in proxy.get("/api/v1/whoami", grace).body
    assert proxy.get(QUERY, grace).status == 403


def test_nginx_without_sign_on_does_not_authenticate_forged_headers(cluster: Cluster, tmp_path: Path) -> None:
    with nginx(cluster, tmp_path) as plain:
        assert plain.get(QUERY, FORGED).status == 401


def test_a_session_is_useless_without_the_proxy_and_the_forgery_is_audited(cluster: Cluster, proxy: Endpoint) -> None:
    cookies = proxy.get("/explore", {"Cookie": "_oauth2_proxy=ada"}).cookies
    assert "sessionid=" in cookies
    web = Endpoint(cluster.port, client="127.0.0.3")  # the audit log has one rejection per address and minute
    assert web.get(QUERY, {"Cookie": cookies, "X-Forwarded-User": "ada@example.com"}).status == 401
    audit = web.get("/api/v1/audit", {"Authorization": f"Bearer {ADMIN_TOKEN}"}).body.decode()
    assert "PHLARE_SSO_TRUSTED_PROXIES" in audit
    assert "mallory" not in audit
