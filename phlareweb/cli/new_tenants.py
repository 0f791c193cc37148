"""Asks for confirmation before a command creates a tenant, since an unknown tenant id may be a typo."""

from __future__ import annotations

import sys

import click

from phlareweb.common.new_tenants import NewTenant


def rejection_of(found: NewTenant | None) -> str:
    """Prompt for confirmation of a new tenant. Return an error message, or an empty string to proceed.

    Without a terminal, the command proceeds unless a tenant with a similar name exists.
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
