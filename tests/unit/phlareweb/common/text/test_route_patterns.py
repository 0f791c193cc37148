from __future__ import annotations

import pytest

from phlareweb.common.text.route_patterns import readable_route


@pytest.mark.parametrize(
    ("route", "shown"),
    [
        (r"/^((?:[\w\-]+/)*)$", "/*"),
        (r"/api/users/(?P<pk>[^/.)]+)\.(?P<format>[a-z0-9]+)/?$", "/api/users/<pk>.<format>/"),
        (r"/<slug:shop>/documents/(\d{4})/(.*)$", "/<slug:shop>/documents/*/*"),
        (r"/^(en|de)/blog/(?:page-(?P<page>\d+)/)?\Z", "/(en|de)/blog/[page-<page>/]"),
        ("/^robots.txt", "/robots.txt"),
    ],
)
def test_an_expression_is_shown_as_a_path(route: str, shown: str) -> None:
    assert readable_route(route) == shown


@pytest.mark.parametrize("route", ["/c++/<int:id>", "/files/{name:path}", "[no route]", "/odata/$count", "/^(open", ""])
def test_other_routes_are_unchanged(route: str) -> None:
    assert readable_route(route) == route
