"""Patience with a server of this machine that is not up yet: its start takes seconds, the first one longer."""

from __future__ import annotations

import json
import time

import click
import urllib3

from phlareweb import local_servers

#: The longest wait; the request that follows says what is wrong.
MAX_SECONDS = 300.0
_PAUSE_SECONDS = 0.2


def wait_while_it_starts(url: str) -> None:
    """Return once the server at ``url`` has started, at once if it is none that was started here with ``up``."""
    deadline = time.monotonic() + MAX_SECONDS
    has_told = False
    while (server := local_servers.at(url, local_servers.running())) is not None and _is_starting(server.url):
        if time.monotonic() > deadline:
            return
        if not has_told:
            click.echo(f"Waiting for {server.url} to start", err=True)
            has_told = True
        time.sleep(_PAUSE_SECONDS)


def _is_starting(url: str) -> bool:
    """Return whether the server is starting: it does not answer yet, or says that other processes start."""
    try:
        answer = urllib3.request("GET", f"{url}/api/v1/health", timeout=MAX_SECONDS, retries=False)
        found = json.loads(answer.data)
    except urllib3.exceptions.HTTPError:
        return True
    except ValueError:
        return False
    return isinstance(found, dict) and found.get("state") == "starting"
