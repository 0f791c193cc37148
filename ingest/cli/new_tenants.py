"""Commands ask before they make a tenant, which a slip of the fingers does as well."""

from __future__ import annotations

import sys

import click

from ingest.access.new_tenants import NewTenant


def rejection_of(found: NewTenant | None) -> str:
    """Ask whether a new tenant is meant; return why nothing may be done, or nothing where it may.

    Scripts that make tenants go on, unless there is one with a similar name.
    """
    if found is None:
        return ""
    if not sys.stdin.isatty():
        if found.similar:
            return f"{found.notice} Add --yes to create it."
        click.echo(found.notice, err=True)
        return ""
    try:
        is_meant = click.confirm(f"{found.notice} Create it?", err=True)
    except click.Abort:
        is_meant = False
    return "" if is_meant else "Nothing was created."
