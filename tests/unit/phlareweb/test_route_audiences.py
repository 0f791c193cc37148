"""Every route has a row in the permission table. ``tests/django/access`` tests every row."""

from tests.support.site.routes import ROWS, methods_of, routes

HOW = "add a row to tests/support/site/routes.py that says whom the route is for"


def test_every_route_and_method_has_a_row() -> None:
    rows = {(row.route, row.method) for row in ROWS}
    known = {row.route for row in ROWS}
    for route, pattern in routes():
        assert route in known, f"{route or '/'}: {HOW}"
        for method in methods_of(pattern):
            if not route.startswith("^"):
                assert (route, method) in rows, f"{method} {route}: {HOW}"


def test_no_row_refers_to_a_removed_route() -> None:
    existing = {route for route, _ in routes()}
    assert [row.route for row in ROWS if row.route not in existing and not row.route.startswith("admin/")] == []
