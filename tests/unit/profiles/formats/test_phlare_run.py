"""A saved run becomes profiles with its own figures and labels, and without its source text."""

from dataclasses import replace

import pytest

from ingest.profiles.backlog import MAX_BACKLOG_AGE_NS
from ingest.profiles.prepare import prepare_profile
from ingest.profiles.stacks.site_nodes import own_packages
from phlareweb.cli.run_summary.own_code import OwnCode
from phlareweb.cli.run_summary.saved_run import encode_run, read_run
from tests.support.agent.run_reports import finished_run, saved_run_of
from tests.support.cluster.cluster import ROOT
from tests.support.formats.importing import NOW_NS, imported
from tests.support.formats.reading import folded
from tests.support.profiles.pprof_model import ANY_TIME, SERIES


def test_a_recorded_run_has_the_totals_that_phlare_show_reads() -> None:
    path = ROOT / "tests" / "recordings" / "saved_runs" / "1" / "after.run"
    run, file = read_run(path), imported(path.read_bytes())

    assert file.format == "phlare_run"
    assert [folded(part).total() for part in file.profiles] == [run.cpu_ns, run.stacks_duration_ns]
    assert not any(b"checksum(rows)" in part.pprof for part in file.profiles)


def test_the_labels_and_the_application_are_those_of_the_run() -> None:
    stack = tuple(("work", f"/env/lib/python3.15/site-packages/{package}/a.py", 1) for package in ("orm", "shop"))
    run = saved_run_of(finished_run({stack: 10**9}), start_ns=NOW_NS)
    run = replace(
        run, own_code=OwnCode(("shop",)), labels={"version": "1.0", "__clock__": "wall"}, saved_ns=NOW_NS + 9 * 10**9
    )

    [wall] = imported(encode_run(run)).profiles

    assert dict(wall.labels) == {"__name__": "wall", "service_name": "job", "version": "1.0"}
    assert wall.uploaded_range_ns == (NOW_NS, run.saved_ns)
    assert own_packages(prepare_profile(wall.pprof, "tenant", SERIES, ANY_TIME, NOW_NS).symbols) == {"shop"}


@pytest.mark.parametrize(
    ("is_spooled", "labels", "age_ns", "may_arrive"),
    [
        (True, {}, 0, True),
        (True, {"service_name": "job", "version": "1.0"}, MAX_BACKLOG_AGE_NS, True),
        (True, {}, MAX_BACKLOG_AGE_NS + 1, False),
        (True, {"service_name": "copy"}, 0, False),
        (True, {"copy": "1"}, 0, False),
        (False, {}, 0, False),
    ],
)
def test_a_spool_may_deliver_to_the_runs_own_series_until_it_expires(is_spooled, labels, age_ns, may_arrive) -> None:
    run = saved_run_of(finished_run({(("main", "/app/job.py", 1),): 10**9}), start_ns=NOW_NS)
    run = replace(run, labels={"version": "1.0"}, saved_ns=NOW_NS + 9 * 10**9, is_spooled=is_spooled)

    [wall] = imported(encode_run(run)).profiles

    assert wall.may_arrive_from_spool(labels, run.saved_ns + age_ns) == may_arrive
