"""``phlare top --per-call``: lists the cost per call of a service's routes and functions."""

from __future__ import annotations

from typing import Any

import click

from phlareweb.cli.output import print_json, printable, table
from phlareweb.cli.server import Server
from phlareweb.common.calls.rows import MEAN_TITLES, ROUGH_NOTE, HandlerCost
from phlareweb.common.text.units import counted, quantity, share


def top_per_call(server: Server, parameters: dict[str, str], limit: int, as_json: bool) -> None:
    """Print a table of routes and then a table of functions, with values per call.

    The table of routes is printed only if the query selects the CPU time of a single service. Raises
    ``click.ClickException`` if there is nothing to print.
    """
    basis = server.get("/api/v1/calls/denominator", list(parameters.items()))
    calls = server.get("/api/v1/calls", list(parameters.items())) if basis["has_table"] else None
    handlers = [HandlerCost.from_json(document) for document in calls["handlers"][:limit]] if calls else []
    if basis["calls"] is None and not handlers:
        raise click.ClickException(printable(" ".join(basis["notes"])))
    top = None
    if basis["calls"] is not None:
        times = [("from", str(basis["from_ms"])), ("until", str(basis["until_ms"]))]
        selection = [("query", basis["query"]), ("profile_type", basis["profile_type"]), *times]
        top = server.get("/api/v1/top", [*selection, ("limit", str(limit))])
    if as_json:
        print_json({"calls": calls, "denominator": basis, "top": top})
        return
    tables = [
        _handlers(handlers, calls["release"]) if calls and handlers else "",
        _functions(top, basis) if top else "",
    ]
    click.echo("\n\n".join(filter(None, tables)))
    rough = [ROUGH_NOTE] if any(handler.is_rough for handler in handlers) else []
    for note in dict.fromkeys([*(calls["notes"] if calls else ()), *rough, *basis["notes"]]):
        click.echo(printable(note), err=True)


def _handlers(handlers: list[HandlerCost], release: dict[str, Any] | None) -> str:
    change = printable(f"from {release['before']} to {release['value']}") if release else ""
    rows = [[*handler.figures, handler.title, handler.change_text] for handler in handlers]
    return table(["calls/s", *MEAN_TITLES, "route or task", change], rows, right=range(1 + len(MEAN_TITLES)))


def _functions(top: dict[str, Any], basis: dict[str, Any]) -> str:
    def per_call(value: int) -> str:
        mean = value / basis["calls"]
        return f"{mean:.3g}" if top["unit"] == "count" and mean < 100 else quantity(mean, top["unit"])

    whole = top["total"]
    rows = [
        [
            per_call(function["self"]),
            share(function["self"], whole),
            per_call(function["total"]),
            share(function["total"], whole),
            function["name"],
        ]
        for function in top["functions"]
    ]
    headline = f"{per_call(whole)} per call in {counted(round(basis['calls']), 'call')}"
    return f"{headline}\n{table(['self', '', 'total', '', 'function'], rows, right=range(4))}"
