"""``PHLARE_BASE_PATH``: the same pages are served whether or not the proxy strips the path prefix."""

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

import pytest

from phlareweb.server.config.service_urls import base_path
from phlareweb.server.web.base_path import BasePath
from tests.support.cluster import launcher


@pytest.mark.parametrize(
    ("requested", "seen"),
    [
        ("/a/b/ring", "/ring"),
        ("/a/b/", "/"),
        ("/a/b", "/"),
        ("/ring", "/ring"),
        ("/a/bc", "/a/bc"),
        ("/ingest", "/ingest"),
        ("", ""),
    ],
)
def test_base_path_is_stripped_if_present(requested: str, seen: str) -> None:
    assert seen_below("/a/b", requested) == seen


@pytest.mark.parametrize(
    ("requested", "seen"),
    [
        ("/pyroscope/explore", "/explore"),
        ("/pyroscope/pyroscope/render", "/pyroscope/render"),
        ("/pyroscope/render", "/pyroscope/render"),
        ("/pyroscope/static/page.js", "/static/page.js"),
        ("/pyroscope", "/"),
    ],
)
def test_route_that_starts_with_the_base_path_is_not_stripped(requested: str, seen: str) -> None:
    assert seen_below("/pyroscope", requested) == seen


def seen_below(path: str, requested: str) -> str:
    """Return the ``PATH_INFO`` that the application sees when it is served under the base path ``path``."""
    found: list[str] = []

    def application(environ: dict[str, Any], _start: Callable[..., object]) -> Iterable[bytes]:
        found.append(environ["PATH_INFO"])
        return []

    BasePath(application, path, {"/", "/explore", "/pyroscope/render"}.__contains__)({"PATH_INFO": requested}, print)
    (seen,) = found
    return seen


@pytest.mark.parametrize(
    ("path", "is_fine"),
    [("", True), ("/profiles", True), ("/a/b-c/d.e", True), ("profiles", False), ("/a//b", False), ("/..", False)]
    + [(bad, False) for bad in ('/a"', "/a b", "/ä", "/<x>", "/a?b", "//host")],
)
def test_only_a_path_of_plain_names_is_taken(path: str, is_fine: bool) -> None:
    assert (base_path(path, "PHLARE_BASE_PATH") is None) is is_fine


SCRIPT = """
from io import BytesIO
from phlareweb.wsgi import application
for path in ("/profiles/explore", "/explore", "/profiles/static/phlare/main.js", "/static/phlare/main.js"):
    environ = {"REQUEST_METHOD": "GET", "PATH_INFO": path, "SERVER_NAME": "h", "SERVER_PORT": "80",
               "wsgi.input": BytesIO(), "wsgi.url_scheme": "http", "wsgi.errors": None}
    status = []
    body = b"".join(application(environ, lambda line, headers: status.append(line)))
    print(status[0], body.count(b'href="/profiles/'), body.count(b'href="/') - body.count(b'href="/profiles/'))
"""


def test_every_link_of_a_page_is_below_the_path(tmp_path: Path) -> None:
    variables = {"PHLARE_BASE_PATH": "/profiles/", "PHLARE_DATA_DIR": str(tmp_path), "PHLARE_ACCESS_ENABLED": "0"}
    result = launcher.run(["-c", SCRIPT], {**launcher.clean_environment(), **variables})
    assert result.returncode == 0, result.stderr
    pages, files = result.stdout.splitlines()[:2], result.stdout.splitlines()[2:]
    for line in pages:
        status, below, beside = line.rsplit(" ", 2)
        assert (status, beside) == ("200 OK", "0")
        assert int(below) > 10
    assert all(line.startswith("200 OK") for line in files)
