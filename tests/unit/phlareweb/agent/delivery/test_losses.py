"""Each loss is printed once and reaches its own server once, whatever happens to the attempts."""

from __future__ import annotations

import gzip
import os
import random
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from phlareweb.agent.delivery.journal import HeldProfiles, Journal, count_killed_uploaders, process_id
from phlareweb.agent.delivery.losses import SPOOL_FULL, Loss, LossLedger, loss_lines
from phlareweb.agent.delivery.pprof import encode_push_request
from phlareweb.agent.delivery.procfs import start_time
from phlareweb.agent.delivery.protocol import Destination
from phlareweb.agent.delivery.push_client import PushError, PushRejectedError
from phlareweb.agent.delivery.push_contents import UNKNOWN_SERVICE, runs_by_service
from phlareweb.agent.delivery.spool import Spool
from phlareweb.agent.delivery.spool_sender import SpoolSender
from phlareweb.common.proto import profile_pb2, push_pb2


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("is_writable", [True, False])
def test_each_loss_is_printed_once_and_stored_once(tmp_path: Path, seed: int, is_writable: bool) -> None:
    choices, lost, printed, stored = random.Random(seed), Counter(), Counter(), set()
    ledger = LossLedger(tmp_path if is_writable else Path(os.devnull, "folder"))
    spool = Spool(tmp_path, Destination("http://own", "", "", 10), ledger, print)

    def push(body: bytes, _waited_seconds: int) -> None:
        outcome = choices.choice(outcomes)
        if outcome in ("stored", "stored without a response"):
            stored.add(body)
        if outcome != "stored":
            raise PushRejectedError(outcome) if outcome == "rejected" and body not in stored else PushError(outcome)

    sender = SpoolSender(push, spool, print, lambda: None)
    outcomes = ["stored", "stored without a response", "rejected", "unreachable"]
    for _ in range(15):
        service, runs = choices.choice("ab"), choices.randrange(3)
        lost[service] += runs
        ledger.add([Loss(spool.key, service, SPOOL_FULL, 1, runs), Loss("another", "theirs", SPOOL_FULL, 1, 1)])
        sender.report_losses()
        printed.update({loss.service: loss.runs for loss in ledger.take_unprinted()})
    outcomes = ["stored"]
    sender.report_losses()

    on_server: Counter[str] = Counter()
    for [series] in (push_pb2.PushRequest.FromString(body).series for body in stored):
        profile = profile_pb2.Profile.FromString(gzip.decompress(series.samples[0].raw_profile))
        on_server[{label.name: label.value for label in series.labels}["service_name"]] += profile.sample[0].value[1]
    assert (on_server, printed) == (lost, lost + Counter(theirs=15))
    assert loss_lines(ledger.unreported()) == ["theirs has lost 15 uploads with 15 runs, because the spool was full"]


@pytest.mark.parametrize("seed", range(5))
def test_the_runs_of_a_request_are_those_that_protobuf_finds(seed: int) -> None:
    choices = random.Random(seed)
    body = b"".join(
        encode_push_request([(labels, choices.randbytes(choices.choice([0, 127, 20_000])))])
        for _ in range(20)
        for labels in [
            {"service_name": choices.choice(["a", "é" * 99]), "": "", "__name__": choices.choice(["runs", "x"])}
        ]
    )
    series = [{label.name: label.value for label in one.labels} for one in push_pb2.PushRequest.FromString(body).series]

    assert runs_by_service(body) == Counter(one["service_name"] for one in series if one["__name__"] == "runs")
    assert list(runs_by_service(choices.randbytes(200))) == [UNKNOWN_SERVICE]


def test_only_the_journal_of_a_killed_uploader_is_counted(tmp_path: Path) -> None:
    ledger, journal, program = LossLedger(tmp_path), Journal(tmp_path), process_id(os.getpid(), start_time(os.getpid()))
    journal.note_collected("key", {"running": HeldProfiles(0, open_runs=1)})
    killed = f"""
import os, pathlib, time
from phlareweb.agent.delivery.journal import HeldProfiles, Journal
journal, now_ns = Journal(pathlib.Path({str(tmp_path)!r})), time.monotonic_ns()
for age, run, is_spooled in ((50, 1, True), (22, 2, False)):
    journal.note_collected("key", {{"job": HeldProfiles(now_ns - age * 10**9, frozenset([run]), 1)}})
    journal.note_queue("key", is_safe=False)
    journal.note_collected("key", {{"job": HeldProfiles(now_ns, frozenset(), 1, ({program!r},))}})
    if is_spooled:
        journal.note_queue("key", is_safe=True)
os.kill(os.getpid(), 9)
"""
    subprocess.run([sys.executable, "-c", killed], check=False)

    for _ in range(2):
        count_killed_uploaders(tmp_path, ledger)
    journal.note_collected("key", {})

    [loss] = ledger.unreported()
    assert (loss.service, loss.times, loss.runs, ledger.has_counted(program)) == ("job", 1, 2, True)
    assert 22 <= loss.gap_ns / 1e9 < 50
    assert list(tmp_path.glob("*.journal")) == []
