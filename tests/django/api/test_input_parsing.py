"""One grammar for user input: every input accepts the same values and rejects the same values."""

import datetime
import io
import json
from collections.abc import Callable
from typing import Any
from urllib.parse import urlencode

import click
import pytest
from django import forms
from django.conf import settings
from django.core.exceptions import ValidationError
from django.core.management import CommandError, call_command
from django.http import HttpResponse

from ingest.alerting.rules.groups import InvalidRulesError, parse_group
from ingest.api.mcp.arguments import ToolArguments, ToolError, range_ms
from ingest.api.mcp.toolbox import read_arguments
from ingest.management.commands.ring import Command as Ring
from ingest.models import ApiToken, ProfileDeletion, Tenant, limit_value
from ingest.profiles.labels.relabel_text import parse_rules
from ingest.profiles.reasons import Rejection
from ingest.profiles.retention_rules import parse_retention_rules
from ingest.profiles.tenant_limits.limit_table import BY_COLUMN
from ingest.ui.admin.limit_fields import LimitField
from ingest.ui.admin.time_fields import SplitTimestampField, TimestampField
from phlareweb.cli.query import earlier, query, top
from phlareweb.cli.sql import sql
from phlareweb.common.text.units import parse_period
from phlareweb.server.config.env import Environment
from tests.support.profiles.pprof import pprof
from tests.support.site.api_site import Site
from tests.support.site.ingest_requests import ingest

CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
MINUTE_MS = 60_000


def written(time_ms: int) -> dict[str, str]:
    """A whole-minute timestamp from 90 minutes ago, in every notation."""
    timestamp = datetime.datetime.fromtimestamp(time_ms / 1000, datetime.UTC)
    there = timestamp.astimezone(datetime.timezone(datetime.timedelta(hours=5, minutes=30)))
    return {
        "relative": "now-1h30m",
        "in words": "90 min ago",
        "a span": "90 min",
        "ISO in UTC": f"{timestamp:%Y-%m-%dT%H:%MZ}",
        "ISO without a zone": f"{timestamp:%Y-%m-%d %H:%M}",
        "ISO of another zone": there.isoformat(),
        "seconds": str(time_ms // 1000),
        "seconds with a fraction": f"{time_ms // 1000}.000000001",
        "milliseconds": str(time_ms),
        "microseconds": str(time_ms * 1000),
        "nanoseconds": str(time_ms * 10**6),
    }


@pytest.mark.parametrize("form", list(written(0)))
def test_a_timestamp_is_the_same_in_every_notation_and_endpoint(site: Site, form: str) -> None:
    time_ms = (site.now_ms - 90 * MINUTE_MS) // MINUTE_MS * MINUTE_MS
    text = written(time_ms)[form]
    assert site.get("series", **{"from": text}).status_code == 200
    assert site.client.get("/pyroscope/render", {"query": CPU + "{}", "from": text}).status_code == 200
    starts = [call[1].start_ms for call in site.querier.queries if call[0] in ("series", "merge_stacktraces")]
    uploaded = site.client.post("/api/v1/upload", pprof(), content_type="x/y", query_params={"time": text})
    assert uploaded.status_code == 200, uploaded.content
    assert ingest(site, b"a;b 3\n", **{"from": text}).status_code == 200
    starts += [row.time_ms for row in site.distributor.rows]
    assert len(starts) == 4
    assert all(abs(start - time_ms) <= MINUTE_MS for start in starts), (text, starts)


@pytest.mark.parametrize("text", ["yesterday", "now-1fortnight", "2026-02-30", "1e9", "01/02/2027", "now-1.000h"])
def test_an_invalid_time_is_rejected_by_name_at_every_endpoint(site: Site, text: str) -> None:
    rejected: dict[str, HttpResponse] = {
        "from": site.get("flamegraph", query=CPU + "{}", **{"from": text}),
        "until": site.client.get("/pyroscope/render", {"query": CPU + "{}", "until": text}),
        "time": site.client.post("/api/v1/upload", pprof(), content_type="x/y", query_params={"time": text}),
        "from ": ingest(site, b"a;b 3\n", **{"from": text}),
    }
    for name, response in rejected.items():
        message = response.json()["message"]
        assert (response.status_code, text in message, message.startswith(name.strip())) == (400, True, True), message
    assert not site.distributor.rows


Place = Callable[[Site, str], Any]


def variable(reader: str, **options: Any) -> Place:
    """An environment variable."""

    def read(_site: Site, text: str) -> Any:
        env = Environment({"PHLARE_X": text})
        value = getattr(env, reader)("PHLARE_X", 0, **options)
        return " ".join(problem.message for problem in env.problems) or value

    return read


def limit(column: str) -> Place:
    """A limit in the admin's forms."""

    def read(_site: Site, text: str) -> Any:
        try:
            return limit_value(LimitField(BY_COLUMN[column], 0).clean(text))
        except ValidationError as error:
            return error.message

    return read


def set_limit(column: str) -> Place:
    """A limit set by ``phlareweb tenant set``."""
    option = BY_COLUMN[column].option

    def read(_site: Site, text: str) -> Any:
        try:
            call_command("tenant", "set", "team-a", option, text, stdout=io.StringIO())
        except CommandError as error:
            return str(error)
        return Tenant.objects.get(name="team-a").own_limits()[BY_COLUMN[column].name]

    return read


def rest(path: str, parameter: str, at: int) -> Place:
    """A query parameter. ``at`` is its position in the call to the database."""

    def read(site: Site, text: str) -> Any:
        response = site.get(path, query=CPU + "{}", **{parameter: text})
        return site.querier.queries[-1][at] if response.status_code == 200 else response.json()["message"]

    return read


def timeline_limit(site: Site, text: str) -> Any:
    """The view reads one series more, to find out whether there is a rest."""
    found = rest("timeline", "limit", 4)(site, text)
    return found - 1 if isinstance(found, int) else found


def option(command: click.Command, name: str) -> Place:
    """An option of ``phlare``."""

    def read(_site: Site, text: str) -> Any:
        try:
            return command.make_context("phlare", [f"--{name}", text, "x"]).params[name]
        except click.BadParameter as error:
            return error.message

    return read


def history_limit(_site: Site, text: str) -> Any:
    """An option of ``manage.py``."""
    try:
        return Ring().create_parser("manage.py", "ring").parse_args(["history", "--limit", text]).limit
    except CommandError as error:
        return str(error)


def in_rules(field: str) -> Place:
    """A field of a rule file."""

    def read(_site: Site, text: str) -> Any:
        rules = f"name: x\n{field}: {json.dumps(text)}\nrules: []"
        try:
            group = parse_group(rules)
        except InvalidRulesError as error:
            return str(error)
        return group.limit if field == "limit" else group.interval_ms * 10**6

    return read


def modulus(_site: Site, text: str) -> Any:
    """A number in the relabelling rules of a tenant."""
    found = parse_rules(json.dumps([{"action": "hashmod", "target_label": "a", "modulus": text}]))
    return found.message if isinstance(found, Rejection) else found[0].modulus


def time_before(_site: Site, text: str) -> Any:
    """How much earlier the baseline of ``phlare diff`` is."""
    try:
        return 1_769_846_400 * 10**9 - int(earlier("1769846400000", text)) * 10**6
    except click.UsageError as error:
        return error.message


def token_lifetime(site: Site, text: str) -> Any:
    """A token's lifetime, over REST."""
    query = urlencode({"name": "x", "scopes": "push", "expires_in": text})
    headers = {"Authorization": f"Bearer {settings.ADMIN_TOKEN}"}
    response = site.client.post(f"/api/v1/tokens?{query}", headers=headers).json()
    if "message" in response:
        return response["message"]
    made, ends = (datetime.datetime.fromisoformat(response[name]).timestamp() for name in ("created_at", "expires_at"))
    return round((ends - made) / 60) * 60 * 10**9


def token_command(_site: Site, text: str) -> Any:
    """A token's lifetime in ``phlareweb tokens``."""
    try:
        create = ("tokens", "create", "ours", "--name", "x", "--scope", "push", "--expires-in", text)
        call_command(*create, stdout=io.StringIO(), stderr=io.StringIO())
    except CommandError as error:
        return str(error)
    token = ApiToken.objects.get(name="x")
    return round((token.expires_at - token.created_at).total_seconds() / 60) * 60 * 10**9


def retention_rule(_site: Site, text: str) -> Any:
    """A period in the retention rules of a tenant."""
    rules = limit("compactor_retention_rules")(_site, f'{{env="staging"}} {text.replace(" ", "")}')
    found = parse_retention_rules(rules)
    return rules if isinstance(found, Rejection) else found[0].period_ns


def size_for_an_agent(_site: Site, text: str) -> Any:
    """The result size limit of an MCP tool."""
    try:
        return read_arguments(ToolArguments, {"max_bytes": text}).max_bytes
    except ToolError as error:
        return str(error)


COUNTS: dict[str, Place] = {
    "max_bytes of a tool": size_for_an_agent,
    "variable": variable("env_int", unit="things"),
    "admin": limit("max_label_names_per_series"),
    "phlareweb tenant set": set_limit("max_label_names_per_series"),
    "phlareweb ring history --limit": history_limit,
    "phlare top --limit": option(top, "limit"),
    "phlare query --depth": option(query, "depth"),
    "max_nodes": rest("flamegraph", "max_nodes", 2),
    "limit": timeline_limit,
    "limit of a rule": in_rules("limit"),
    "modulus of relabelling": modulus,
}
SIZES: dict[str, Place] = {
    "variable": variable("env_bytes"),
    "admin": limit("max_profile_size_bytes"),
    "phlareweb tenant set": set_limit("max_profile_size_bytes"),
}
#: These inputs are documented as seconds or sent by programs, so a number without a unit means seconds.
SECONDS: dict[str, Place] = {
    "variable": lambda site, text: _ns(variable("env_duration")(site, text), 10**9),
    "step": lambda site, text: _ns(rest("timeline", "step", 2)(site, text), 10**6),
}
LIMITS_OF_TIME: dict[str, Place] = {
    "admin": limit("reject_older_than"),
    "phlareweb tenant set": set_limit("reject_older_than"),
    "retention rules": retention_rule,
    "interval of rules": in_rules("interval"),
    "expires_in of a token": token_lifetime,
    "phlareweb tokens --expires-in": token_command,
    "phlare diff --before": time_before,
}
PERCENTAGES: dict[str, Place] = {
    "phlare query --least": option(query, "least"),
    "smallest_change": lambda site, text: site.get(
        "compare", left_query=CPU + "{}", right_query=CPU + "{}", smallest_change=text
    ).json().get("smallest_change_points", "refused"),
}  # fmt: skip


def _ns(value: Any, unit_ns: int) -> Any:
    number = value.timestamp() if isinstance(value, datetime.datetime) else value
    return number if isinstance(number, str) else round(number * unit_ns)


def rows(*tables: tuple[dict[str, Place], dict[str, Any]]) -> list[Any]:
    """Return each input with each text and the expected result."""
    return [
        pytest.param(place, text, expected, id=f"{name}: {text!a}")
        for places, texts in tables
        for name, place in places.items()
        for text, expected in texts.items()
    ]


def cleaned(field: forms.Field, value: Any) -> Any:
    """Return a form field's cleaned value."""
    try:
        return field.clean(value)
    except ValidationError as error:
        return error.message


def sql_option(_site: Site, text: str) -> Any:
    """An end of the range of ``phlare sql``."""
    try:
        return sql.make_context("sql", ["--from", text, "x"]).params["since_ns"]
    except click.BadParameter as error:
        return error.message


def request_as_an_agent(site: Site, text: str) -> Any:
    """An argument of a tool for coding agents."""
    try:
        return range_ms(text, "now", site.now_ms * 10**6)[0] * 10**6
    except ToolError as error:
        return str(error)


def prometheus(site: Site, text: str) -> Any:
    """A time over the API of Prometheus."""
    response = site.client.get("/prometheus/api/v1/query", {"query": "time()", "time": text}).json()
    return response.get("error") or round(float(response["data"]["result"][1]) * 10**9)


def deletion(_site: Site, text: str) -> Any:
    """A time of ``phlareweb deletions create``."""
    try:
        call_command("deletions", "create", "team-a", "{}", "--from", text, stdout=io.StringIO())
    except CommandError as error:
        return str(error)
    return ProfileDeletion.objects.get().start_ns


#: The push and query endpoints are tested above, and the pages' fields in ``tests/js``.
TIMES: dict[str, Place] = {
    "deletion in the admin": lambda _, text: cleaned(TimestampField(), text),
    "expiry in the admin": lambda _, text: _ns(cleaned(SplitTimestampField(), [text, ""]), 10**9),
    "phlareweb deletions --from": deletion,
    "phlare sql --from": sql_option,
    "coding agent": request_as_an_agent,
    "prometheus": prometheus,
}


@pytest.mark.django_db
@pytest.mark.parametrize(
    ("place", "text", "expected"),
    rows(
        (
            COUNTS,
            {
                "12": 12, "\ufeff12\r\n": 12, "1 000": 1000, "1'000": 1000, "1\u202f000": 1000,
                "1.000": "ambiguous: write 1 or 1000.", "1,000": "ambiguous: write 1000 or 1.",
                "1e3": "write 1000.", "١٢": "write 12.", "1.5": "'1.5' is not a whole number: write digits only",
            },
        ),
        (
            SIZES,
            {
                "65536": 65_536, "1 024 KiB": 1 << 20, "2.5MiB": 5 << 19, "2,5 MiB": 5 << 19,
                "300.000": "ambiguous: write 300 or 300000.", "1.250MiB": "ambiguous: write 1.25MiB or 1250MiB.",
                "0.5": "is not a size: write 65536, 64KiB or 2GiB.",
            },
        ),
        (
            SECONDS | LIMITS_OF_TIME,
            {
                "90m": 5400 * 10**9, "1,5h": 5400 * 10**9, "1h 30 min": 5400 * 10**9,
                "1.500h": "ambiguous: write 1.5h or 1500h.", "5M": "ambiguous: write 5mon or 5m.",
                "soon": "'soon' is not a duration: write 90s, 30 min or 1h30m",
            },
        ),
        (SECONDS, {"7": 7 * 10**9, "8.000": "ambiguous: write 8s or 8000s."}),
        (LIMITS_OF_TIME, {"7": "'7' has no unit: write 7s, 7m, 7h or 7d"}),
        (
            TIMES,
            {
                "2026-01-31 08:00": 1_769_846_400 * 10**9, "2026-01-31T09:00+01:00": 1_769_846_400 * 10**9,
                "1769846400000": 1_769_846_400 * 10**9,
                "01/02/2027": "'01/02/2027' is ambiguous: write 2027-02-01 or 2027-01-02.",
                "31.01.2026": "'31.01.2026' is not a time: write 2026-01-31.",
                "now-1.000h": "ambiguous: write now-1h or now-1000h.",
            },
        ),
        (PERCENTAGES, {"1.125": 1.125, "2,5": 2.5, "50": 50}),
    ),
)  # fmt: skip
def test_a_value_is_parsed_or_rejected_the_same_way_by_every_input(
    site: Site, place: Place, text: str, expected: Any
) -> None:
    found = place(site, text)
    if isinstance(expected, str):
        assert expected.rstrip(".") in str(found)
    else:
        assert found == expected


def test_a_prometheus_range_query_accepts_decimal_seconds(site: Site) -> None:
    """The only endpoint with different rules, because it follows Prometheus."""
    call = {"query": "1", "start": "1769846400.000", "end": "1769846460.000", "step": "15.000"}
    (line,) = site.client.get("/prometheus/api/v1/query_range", call).json()["data"]["result"]
    assert [timestamp for timestamp, _ in line["values"]] == [1_769_846_400 + 15 * number for number in range(5)]


def test_a_period_without_a_unit_is_seconds_but_a_bare_59_is_invalid() -> None:
    assert [parse_period(text) for text in ("3600", "59", "59s", "0")] == [3600, None, 59, 0]
