"""Sends what the profiler could not deliver, before ``phlare push`` sends a saved run.

The server skips a saved run of which it has profiles. Profiles that arrived after the file would count a second time.
"""

from __future__ import annotations

from itertools import product

import click

from phlareweb.agent.delivery.losses import LossLedger, records_folder
from phlareweb.agent.delivery.protocol import Destination
from phlareweb.agent.delivery.push_client import PushClient
from phlareweb.agent.delivery.spool import Spool, spool_folder
from phlareweb.agent.delivery.spool_sender import SpoolSender
from phlareweb.cli.context import Context
from phlareweb.cli.output import printable


def send_spool(context: Context, server_url: str, since_ns: int) -> bool:
    """Send the requests for this server that were spooled since a Unix time. Return whether none of them is left."""
    # The URL of the option may have credentials, and the profiler may have found the server without one.
    urls = sorted({context.url or server_url, server_url})
    destinations = [
        Destination(url, context.token, context.tenant, 0, is_discovered)
        for url, is_discovered in product(urls, (False, True))
    ]
    return all(_send(destination, since_ns) for destination in destinations)


def _send(destination: Destination, since_ns: int) -> bool:
    client = PushClient(destination, records_folder())
    spool = Spool(spool_folder(), destination, LossLedger(records_folder()), _warn)
    sender = SpoolSender(
        client.push, spool, lambda error: _warn(f"earlier profiles were rejected: {error}"), client.server_time_ns
    )
    return sender.send_since(since_ns)


def _warn(message: str) -> None:
    click.echo(f"phlare: {printable(message)}", err=True)
