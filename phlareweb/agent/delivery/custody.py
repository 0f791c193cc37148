"""Creates the queue of each destination, and accounts for every profile that does not reach it."""

from __future__ import annotations

import os
from collections.abc import Iterable
from functools import partial

from phlareweb.agent.delivery.journal import HeldProfiles, Journal, count_killed_uploaders, gap, process_id
from phlareweb.agent.delivery.losses import LossLedger, loss_lines, records_folder
from phlareweb.agent.delivery.processes import ProfiledProcess
from phlareweb.agent.delivery.profiles import LabelPairs, ProcessProfile
from phlareweb.agent.delivery.protocol import Destination
from phlareweb.agent.delivery.push_client import PushClient
from phlareweb.agent.delivery.reporter import Reporter, say
from phlareweb.agent.delivery.spool import Spool, destination_key, spool_folder
from phlareweb.agent.delivery.upload_queue import UploadQueue
from phlareweb.agent.schemas import RUNS


class Custody:
    """Connects the queues of one uploader with its journal, and with the ledger of losses."""

    def __init__(self, reporter: Reporter) -> None:
        self._reporter, self._folder = reporter, records_folder()
        self._ledger, self._journal = LossLedger(self._folder), Journal(self._folder)
        self.is_replacement = False  #: a process has reported that its previous uploader is gone

    def open_queue(self, destination: Destination) -> UploadQueue:
        """Return a new queue. First counts what killed uploaders have lost, so that the queue reports it."""
        count_killed_uploaders(self._folder, self._ledger)
        if self._reporter.run_options is None or not os.isatty(2):  # a terminal gets them with the report instead
            self.print_losses()
        client, notice = PushClient(destination, self._folder), self._reporter.notice
        spool = Spool(spool_folder(), destination, self._ledger, notice)
        on_result = partial(self._reporter.upload_ended, destination.url)
        on_safety = partial(self._journal.note_queue, spool.key)
        return UploadQueue(client.push, spool, on_result, notice, client.server_time_ns, on_safety)

    def note_collected(
        self,
        destination: Destination,
        since_ns: int,
        processes: Iterable[ProfiledProcess],
        stamped: Iterable[tuple[LabelPairs, ProcessProfile]],
    ) -> None:
        """Note whose profiles have been collected since a monotonic time. ``stamped`` has the runs that have ended."""
        by_service: dict[str, HeldProfiles] = {}
        for process in processes:
            held = by_service.get(service := process.message.service, HeldProfiles(since_ns))
            if not process.is_removed:
                ids = (*held.processes, process_id(process.message.pid, process.start_time))
                held = held._replace(open_runs=held.open_runs + process.is_run, processes=ids)
            by_service[service] = held
        for labels, profile in stamped:
            if profile.schema.name == RUNS.name:
                held = by_service.get(service := dict(labels)["service_name"], HeldProfiles(since_ns))
                by_service[service] = held._replace(ended_runs=held.ended_runs | {profile.end_ns})
        self._journal.note_collected(destination_key(destination), by_service)

    def note_abandoned(self, process: ProfiledProcess) -> None:
        """Count the killed uploader of a process, unless its journal has done that. It may have had none."""
        message = process.message
        if not (self.is_replacement or self._ledger.has_counted(process_id(message.pid, process.start_time))):
            self._ledger.add([gap(destination_key(message.destination), message.service, int(message.may_be_run))])
        self.is_replacement = True
        self.print_losses()

    def print_losses(self) -> None:
        """Print the losses that no uploader has printed yet, unless stderr is discarded."""
        if not os.path.sameopenfile(1, 2) and (losses := self._ledger.take_unprinted()):  # stdout is /dev/null
            say(*(f"phlare: {line}." for line in loss_lines(losses)))
