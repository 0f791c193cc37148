"""What 0.8.0 promised and 0.9.0 broke. No recording can show it, because 0.8.0 had neither label sets nor methods."""

from __future__ import annotations

from tests.integration.contracts.steps import command, request
from tests.integration.contracts.transcript import Step

#: The release whose stored data the steps read.
RELEASE = "0.9.0"

#: Each series has its own index, and the times of its own profiles.
_SERIES = """
SELECT count(*) > 10 AND count(*) = count(DISTINCT (block, series_index)) AS is_unique,
       bool_and((first, last) = (min_time_ns, max_time_ns)) AS has_own_times
FROM series JOIN (SELECT block, labels, min(time_ns) AS first, max(time_ns) AS last FROM profiles GROUP BY ALL)
    USING (block, labels)
WHERE block IN (SELECT block FROM blocks WHERE level = 3)
"""
_PROGRAM = """
import flask
app = flask.Flask("shop")
app.add_url_rule("/cart", "cart", lambda: str(sum(range(200_000))), methods=["GET", "POST"])
for method in ["GET"] * 30 + ["POST"] * 10:
    app.test_client().open("/cart", method=method).close()
"""


def _calls(mentions: tuple[str, ...], **parameters: str) -> Step:
    query = {"query": '{service_name="methods"}', **parameters}
    result = {"code": 200, "output": dict.fromkeys(mentions, True)}
    return request("/api/v1/calls", query, mentions=mentions, is_polled=True, result=result)


STEPS = [
    command(
        f'phlare sql --json --from "2020-01-01 00:00" "{_SERIES}"',
        result={"code": 0, "output": [{"is_unique": True, "has_own_times": True}]},
    ),
    command(f"phlare run --service methods -- python -c '{_PROGRAM}'", output="any", result={"code": 0}),
    _calls(('"calls":30', '"calls":10')),
    _calls(('"calls":40',), by_method="false"),
]
