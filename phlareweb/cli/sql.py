"""``phlare sql``: runs a SQL query over stored profiles, without a server."""

from __future__ import annotations

import csv
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from importlib import import_module
from itertools import chain, islice
from math import isfinite, isnan
from os import environ
from pathlib import Path
from typing import Any

import click

from phlareweb.cli.output import json_text, printable, table, unwritable
from phlareweb.common.text.units import no_time, parse_time_ns
from phlareweb.host.output_files import check_replaceable

_FORMATS = ("table", "csv", "json", "parquet")
_ROWS_AT_ONCE = 1000
#: Maximum rows in table output. All rows are buffered, because column widths depend on the longest value.
_TABLE_ROWS = 1000


def _parse_time(context: click.Context, parameter: click.Parameter, text: str | None) -> int | None:
    timestamp_ns = None if text is None else parse_time_ns(text, time.time_ns())
    if text is not None and timestamp_ns is None:
        raise click.BadParameter(no_time(text))
    return timestamp_ns


@click.command()
@click.argument("query")
@click.option(
    "--data", "address", help="Data directory, or s3://bucket/prefix. Default: the server's storage location."
)
@click.option("--tenant", envvar="PHLARE_TENANT", help="Read this tenant only.")
@click.option("--service", help="Read this service only.")
@click.option("--type", "profile_type", help="Read this profile type only, such as cpu.")
@click.option(
    "--from",
    "since_ns",
    callback=_parse_time,
    help="Start of the time range, such as now-30m, 2h ago, a date or Unix time.",
)
@click.option("--until", "until_ns", callback=_parse_time, help="End of the time range.")
@click.option("--format", "format_name", type=click.Choice(_FORMATS), default="table", show_default=True)
@click.option("--json", "format_name", flag_value="json", help="The same as --format json.")
@click.option(
    "-o", "--output", type=click.Path(dir_okay=False, path_type=Path), help="Output file for --format parquet."
)
def sql(query: str, address: str | None, format_name: str, output: Path | None, **wanted: Any) -> None:
    """Run the SQL QUERY on the profiles in the bucket, using DuckDB. No server is needed.

    The views are profiles, samples, gauges, stacks, functions, series, blocks, metrics and histograms.
    """
    if (format_name == "parquet") != (output is not None):
        raise click.UsageError("--format parquet and --output FILE must be used together.")
    # Imported lazily: these modules are not part of the client, and no other command needs DuckDB.
    from phlareweb.archive import errors
    from phlareweb.archive.location import find_place
    from phlareweb.archive.reader import Archive, ArchiveFilter

    try:
        place = find_place(address or _usual_address(environ), environ)
        with Archive(place, ArchiveFilter(**wanted)) as archive:
            for message in archive.left_out:
                click.echo(printable(message), err=True)
            _run_query(archive, query, format_name, output)
    except errors.ArchiveError as error:
        raise click.ClickException(printable(str(error))) from error
    except import_module("duckdb").Error as error:
        raise click.ClickException(printable(str(error), keep="\n")) from error


def _usual_address(variables: Mapping[str, str]) -> str:
    """Return the bucket location that a server with these environment variables would use."""
    if bucket := variables.get("PHLARE_S3_BUCKET"):
        return f"s3://{bucket}/{variables.get('PHLARE_S3_PREFIX', '')}"
    if variables.get("PHLARE_AZURE_CONTAINER"):
        raise click.ClickException("An Azure container cannot be read directly. Give the folder of a backup instead.")
    chosen = variables.get("PHLARE_BUCKET_DIR") or variables.get("PHLARE_DATA_DIR")
    from phlareweb.host.data_dir import default_data_dir

    return chosen or str(default_data_dir())


def _run_query(archive: Any, query: str, format_name: str, output: Path | None) -> None:
    if output is not None:
        try:
            check_replaceable(output, "parquet")
        except OSError as error:
            raise unwritable(output, error) from error
        archive.sql(query).write_parquet(str(output))  # DuckDB renames a complete draft over an existing file
        return
    from phlareweb.archive.errors import utf8

    result = archive.duckdb.execute(utf8(query))
    columns = [str(column[0]) for column in result.description]
    rows = _rows(result)
    if format_name == "json":
        _print_json(columns, rows)
    elif format_name == "csv":
        _print_csv(columns, rows)
    else:
        _print_table(columns, rows)


def _rows(result: Any) -> Iterator[tuple[Any, ...]]:
    while some := result.fetchmany(_ROWS_AT_ONCE):
        yield from some


def _print_table(columns: Sequence[str], rows: Iterator[tuple[Any, ...]]) -> None:
    shown = list(islice(rows, _TABLE_ROWS))
    numbers = [at for at in range(len(columns)) if shown and all(isinstance(row[at], int | float) for row in shown)]
    click.echo(table([printable(name) for name in columns], [[_text(cell) for cell in row] for row in shown], numbers))
    if next(rows, None) is not None:
        click.echo(f"There are more than {_TABLE_ROWS} rows: use LIMIT, or another --format.", err=True)


def _print_csv(columns: Sequence[str], rows: Iterator[tuple[Any, ...]]) -> None:
    """Print the rows as CSV. Control characters are escaped only if the output is a terminal."""
    writer = csv.writer(sys.stdout, lineterminator="\n")
    is_shown = sys.stdout.isatty()
    for row in chain([columns], rows):
        writer.writerow([printable(_text(cell)) if is_shown else _text(cell) for cell in row])


def _print_json(columns: Sequence[str], rows: Iterator[tuple[Any, ...]]) -> None:
    """Print the rows as a JSON array, with one object per line."""
    separator = "[\n"
    for row in rows:
        click.echo(separator + json_text(dict(zip(columns, map(_plain, row), strict=True)), None), nl=False)
        separator = ",\n"
    click.echo("[]" if separator == "[\n" else "\n]")


def _text(cell: Any) -> str:
    """Format a cell for table or CSV output. Null becomes an empty string; lists and maps become JSON."""
    plain = _plain(cell)
    return "" if plain is None else json_text(plain, None) if isinstance(plain, list | dict) else str(plain)


def _plain(cell: Any) -> Any:
    """Convert a cell to a JSON-compatible value. Times, decimals, NaN and infinity become strings; bytes become hex."""
    if isinstance(cell, bytes):
        return cell.hex()
    if isinstance(cell, Mapping):
        return {str(_plain(name)): _plain(value) for name, value in cell.items()}
    if isinstance(cell, list | tuple):
        return [_plain(element) for element in cell]
    if isinstance(cell, float) and not isfinite(cell):
        return "NaN" if isnan(cell) else "+Inf" if cell > 0 else "-Inf"
    return cell if cell is None or isinstance(cell, bool | int | float | str) else str(cell)
