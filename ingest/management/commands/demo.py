"""``phlareweb demo``: fills a running server with an hour of recorded profiles from a small shop."""

import os
import sys
import threading
import time
from argparse import ArgumentParser
from contextlib import closing
from functools import partial
from itertools import count
from typing import Any

import click
from django.core.management.base import BaseCommand, CommandError
from tqdm import tqdm

from ingest.demo.client import DemoPushResult, PushClient
from ingest.demo.library import load_recordings
from ingest.demo.rules import GROUP, NAMESPACE
from ingest.demo.schedule import INCIDENT_DELAY_SECONDS, STREAMS, Push, release_time, schedule
from ingest.demo.sender import PushTally, send_all
from ingest.management.typed_options import hours, whole_number
from phlareweb.cli.context import WHICH_SERVER, found_url
from phlareweb.cli.interrupts import stopped_by_ctrl_c
from phlareweb.cli.server import Server
from phlareweb.cli.startup_wait import wait_while_it_starts
from phlareweb.common.text.token_text import clean_token, header_problem
from phlareweb.common.time_units import NS_PER_SECOND

#: Subtracted from the range, so that the oldest profiles do not exceed the server's maximum age during the run.
MARGIN_SECONDS = 120
#: The exit code after Ctrl-C.
_INTERRUPTED = 130


class Command(BaseCommand):
    """Pushes the recordings over HTTP. A second run pushes the same profiles, which the server deduplicates."""

    help = "Push recorded profiles of a small shop (Python, Go, Node and Java) to a running server."
    requires_system_checks: list[str] = []

    def add_arguments(self, parser: ArgumentParser) -> None:
        """Declare the options."""
        parser.add_argument("--url", default=os.environ.get("PHLARE_URL"), help=WHICH_SERVER)
        parser.add_argument("--tenant", default="", help="tenant to push to, sent as X-Scope-OrgID")
        parser.add_argument("--token", default="", help="API token with the scope push, if access control is on")
        parser.add_argument("--hours", type=hours, default=1.0, help="length of the history to generate")
        parser.add_argument(
            "--interval", type=whole_number, default=15, help="seconds between two profiles of a service"
        )
        parser.add_argument("--threads", type=whole_number, default=4, help="concurrent requests")
        mode = parser.add_mutually_exclusive_group()
        mode.add_argument("--once", action="store_true", help="exit after the history has been pushed (the default)")
        mode.add_argument(
            "--follow", action="store_true", help="continue to push new profiles in real time, until Ctrl-C"
        )

    def handle(self, *_args: Any, **options: Any) -> None:
        """Run the command."""
        for name, least in (("interval", 1), ("threads", 1), ("hours", 0)):
            if options[name] < least:
                raise CommandError(f"--{name} must be at least {least}")
        stop = threading.Event()
        client = self._client(options, stop)
        tally = PushTally()
        started = time.monotonic()
        with closing(client), stopped_by_ctrl_c(stop):
            end_ns = time.time_ns()
            start_ns = end_ns - max(int(options["hours"] * 3600) - MARGIN_SECONDS, 0) * NS_PER_SECOND
            release_ns = client.earlier_release_time(start_ns) or release_time(start_ns, end_ns)
            pushes = partial(schedule, load_recordings(), interval_seconds=options["interval"], release_ns=release_ns)
            self._fill(client, list(pushes(start_ns, end_ns)), options["threads"], stop, tally)
            incident_ns = release_ns + INCIDENT_DELAY_SECONDS * NS_PER_SECOND
            if start_ns < incident_ns < end_ns and not stop.is_set() and not tally.not_stored:
                minutes = (end_ns - incident_ns) // NS_PER_SECOND // 60
                print(
                    f"an incident to look into: payments slowed down {minutes} min ago, and with it the gateway",
                    file=sys.stderr,
                )
            if rejection := client.add_rules(NAMESPACE, GROUP):
                self.stderr.write(f"the example alerting rule was not added: {rejection}")
            else:
                print(
                    f"added an example alerting rule to the namespace {NAMESPACE}; it notifies no receiver",
                    file=sys.stderr,
                )
            while options["follow"] and not stop.wait(max(options["interval"] / len(STREAMS), 0.5)):
                start_ns, end_ns = end_ns, time.time_ns()
                send_all(pushes(start_ns, end_ns), client.push, options["threads"], stop, tally.add)
        self._report(tally, time.monotonic() - started, client.url, stop.is_set() and not options["follow"])

    def _client(self, options: dict[str, Any], stop: threading.Event) -> PushClient:
        """Return a client for the server. Raises ``CommandError`` if the server is not ready."""
        token = clean_token(options["token"])
        if problem := header_problem(token, "token"):
            raise CommandError(f"--token: {problem}")
        try:
            server = Server(options["url"] or found_url(), token, options["tenant"], threads=options["threads"])
        except click.ClickException as error:
            raise CommandError(error.format_message()) from error
        client = PushClient(server, stop)
        wait_while_it_starts(client.url)
        ready, why = client.is_ready()
        if not ready:
            client.close()
            raise CommandError(f"{client.url} does not accept pushes ({why}); start it with: make up or phlareweb up")
        return client

    def _fill(
        self, client: PushClient, pushes: list[Push], threads: int, stop: threading.Event, tally: PushTally
    ) -> None:
        """Push the history. Progress goes to stderr: a bar on a terminal, otherwise a line for each tenth."""
        print(f"pushing {len(pushes)} recorded profiles to {client.url}", file=sys.stderr)
        numbers, tenths = count(1), {len(pushes) * tenth // 10 for tenth in range(1, 11)}
        with tqdm(total=len(pushes), unit=" profiles", file=sys.stderr, disable=None) as bar:

            def on_done(push: Push, result: DemoPushResult) -> None:
                tally.add(push, result)
                bar.update()
                if bar.disable and (done := next(numbers)) in tenths:
                    print(f"  {done} of {len(pushes)}", file=sys.stderr)

            send_all(pushes, client.push, threads, stop, on_done)

    def _report(self, tally: PushTally, seconds: float, url: str, interrupted: bool) -> None:
        """Print a summary. Exits with 130 if interrupted, and with 1 if any profile was not stored."""
        stored, not_stored = tally.stored.total(), tally.not_stored.total()
        failed = f", {not_stored} not stored" if not_stored else ""
        self.stdout.write(f"{stored} profiles stored{failed} in {seconds:.1f} s")
        for line in tally.lines():
            self.stdout.write(line)
        if interrupted:
            self.stdout.write(
                "interrupted; the profiles counted above are stored. Run the command again to complete the history"
            )
            sys.exit(_INTERRUPTED)
        if not_stored:
            sys.exit(1)
        self.stdout.write(f"view the profiles: {url}")
