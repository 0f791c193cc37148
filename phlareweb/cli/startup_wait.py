"""Waits for a local server to finish starting. Startup takes a few seconds, and longer the first time."""

from __future__ import annotations

import json
import time

import click
import urllib3

from phlareweb.host import local_servers

#: The maximum wait. After that, the command's own request reports the error.
MAX_SECONDS = 300.0
_PAUSE_SECONDS = 0.2


def wait_while_it_starts(url: str) -> None:
    """Block until the server at ``url`` has started.

    Returns immediately unless it is a local server that the ``up`` command runs.
    """
    deadline = time.monotonic() + MAX_SECONDS
    is_announced = False
    while (server := local_servers.at(url, local_servers.running())) is not None and _is_starting(server.url):
        if time.monotonic() > deadline:
            return
        if not is_announced:
            click.echo(f"Waiting for {server.url} to start", err=True)
            is_announced = True
        time.sleep(_PAUSE_SECONDS)


def _is_starting(url: str) -> bool:
    """Return whether the server does not respond yet, or reports its state as starting."""
    try:
        response = urllib3.request("GET", f"{url}/api/v1/health", timeout=MAX_SECONDS, retries=False)
        found = json.loads(response.data)
    except urllib3.exceptions.HTTPError:
        return True
    except ValueError:
        return False
    return isinstance(found, dict) and found.get("state") == "starting"
