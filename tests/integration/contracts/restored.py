"""What one release promised and the next one broke, unnoticed by the recorded contracts."""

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
#: In a block with spans, every sample has a span id, which is 0 for none.
_SPANS = """
SELECT bool_and(len(span_ids) IS NOT DISTINCT FROM len(stack_ids)) AS has_ids
FROM profiles WHERE block IN (SELECT block FROM samples WHERE span_id IS NOT NULL)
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


def _script_duration(function: str, matcher: str) -> Step:
    """Expect a result. The call metrics cover whole minutes, so the query looks ahead."""
    query = f'{function}(profile_call_duration_seconds{{service_name="script",{matcher}}} offset -2m)'
    result = {"code": 200, "output": {'"value"': True}}
    return request("/prometheus/api/v1/query", {"query": query}, mentions=('"value"',), is_polled=True, result=result)


STEPS = [
    # 0.8.0
    command(
        f'phlare sql --json --from "2020-01-01 00:00" "{_SERIES}"',
        result={"code": 0, "output": [{"is_unique": True, "has_own_times": True}]},
    ),
    command(f"phlare run --service methods -- python -c '{_PROGRAM}'", output="any", result={"code": 0}),
    _calls(('"calls":30', '"calls":10')),
    _calls(('"calls":40',), by_method="false"),
    # 0.9.0
    command(
        f'phlare sql --json --from "2020-01-01 00:00" "{_SPANS}"', result={"code": 0, "output": [{"has_ids": True}]}
    ),
    command("phlare run --service script -- python -m this", output="any", result={"code": 0}),
    _script_duration("count", 'call_kind="run"'),
    _script_duration("count", 'task=~".*this"'),
    _script_duration("absent", 'quantile="0.95"'),
    _script_duration("absent", 'call_kind!="stream"'),
]
