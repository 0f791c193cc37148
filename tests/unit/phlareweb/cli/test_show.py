"""`phlare show` opens the saved runs of every version, and says what is wrong with any other file."""

from __future__ import annotations

import gzip
import json
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

from phlareweb.cli.run_summary import run_history
from phlareweb.cli.run_summary.saved_run import VERSION, SavedRunError, decode_run, encode_run
from phlareweb.cli.show import show
from tests.support.agent.run_reports import finished_run, saved_run_of
from tests.support.cluster.cluster import ROOT

RECORDED = ROOT / "tests" / "recordings" / "saved_runs"
SECOND = 10**9
API, STOCK, PRICES = ("Client.api", "/app/net.py", 2), ("stock", "/app/job.py", 2), ("prices", "/app/job.py", 1)
READ = ("read", "/usr/lib/python3.12/ssl.py", 7)
RUN = saved_run_of(
    finished_run({(READ, API, STOCK): 3 * SECOND, (API, API, PRICES): SECOND}), {"/app/job.py": "api(1)\n\x1b[2Japi(3)"}
)


@pytest.fixture(autouse=True)
def _folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.chdir(tmp_path)
    Path("job.run").write_bytes(encode_run(RUN))


def shown(capsys: pytest.CaptureFixture[str], *arguments: str | Path) -> str:
    """Return the output, or else the error message."""
    with pytest.raises(SystemExit) as exited:
        show(list(map(str, arguments)))
    return str(exited.value.code or capsys.readouterr().out)


@pytest.mark.parametrize("version", range(1, VERSION + 1))
def test_the_recorded_runs_of_each_version_give_the_recorded_figures(
    capsys: pytest.CaptureFixture[str], version: int
) -> None:
    """A new version needs a new folder. The old ones are never recorded again."""
    before, after = (RECORDED / str(version) / f"{name}.run" for name in ("before", "after"))
    recorded = json.loads((RECORDED / str(version) / "after.json").read_text("utf-8"))

    assert recorded.items() <= json.loads(shown(capsys, after, "--json")).items()
    assert "job.py took" in shown(capsys, after, "--html", "after.html")
    [change] = json.loads(shown(capsys, after, "--against", before, "--json"))["changes"]
    assert (change["text"], change["is_edited"]) == ("total += checksum(rows)", True)


@pytest.mark.parametrize("name", ["api", "Client.api", "net.Client.api", "app/net.py:api", "net.py:2"])
def test_a_function_or_line_is_shown_with_its_callers_and_callees(
    capsys: pytest.CaptureFixture[str], name: str
) -> None:
    assert shown(capsys, "job.run", name).splitlines() == [
        f"{name}: 4 s (100 % of job.py)",
        "Called from:",
        "  3 s stock (job.py:2)",
        "      |  [2Japi(3)",
        "  1 s prices (job.py:1)",
        "      | api(1)",
        "Lines:",
        "  4 s Client.api (net.py:2)",
        "Calls:",
        "  3 s ssl.read",
    ]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["last"], "no run is saved for this folder"),
        (["job.run", "--against", "last"], "no earlier run of this command"),
        (["missing.run"], "cannot read missing.run: No such file"),
        ([__file__], "is not a saved run"),
        (["job.run", "et.py:2"], "no sample has et.py:2"),
        (["job.run", "--html", "missing/job.html"], "cannot write to missing/job.html"),
    ],
)
def test_an_error_names_its_cause(capsys: pytest.CaptureFixture[str], arguments: list[str], message: str) -> None:
    assert message in shown(capsys, *arguments)


def test_a_file_may_be_unzipped_but_not_cut_or_of_a_later_version() -> None:
    content = encode_run(RUN)
    plain = gzip.decompress(content)

    assert encode_run(decode_run(content)) == encode_run(decode_run(plain)) == content
    with pytest.raises(SavedRunError, match="upgrade phlareweb"):
        decode_run(plain.replace(b'"version":%d' % VERSION, b'"version":%d' % (VERSION + 1)))
    for size in Random(0).sample(range(len(content)), 50):
        with pytest.raises(SavedRunError):
            decode_run(content[:size])


def test_last_is_the_latest_run_in_the_folder_and_its_baseline_has_the_same_command(
    capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    here = str(tmp_path)
    for start_ns, (folder, command) in enumerate([(here, "a"), (here, "a"), (here, "b"), (here, "a"), ("/other", "a")]):
        key = run_history.history_key(folder, [command])
        run_history.store(key, start_ns, encode_run(replace(RUN, history_key=key, start_ns=start_ns)))

    document = json.loads(shown(capsys, "last", "--against", "last", "--json"))

    assert (document["start_ns"], document["baseline"]["start_ns"], document["has_changed"]) == (3, 1, False)


def test_only_the_newest_runs_are_retained() -> None:
    for start_ns in range(run_history.MAX_RUNS + 1):
        run_history.store("key", start_ns, b"")

    assert (run_history.preceding("key", 1), run_history.preceding("key", 2) is not None) == (None, True)


def test_the_tree_and_the_packages_are_options(capsys: pytest.CaptureFixture[str]) -> None:
    library = ("parse", "/env/site-packages/sqlglot/parser.py", 5)
    Path("job.run").write_bytes(
        encode_run(saved_run_of(finished_run({(library, STOCK): SECOND, (API, PRICES): SECOND})))
    )

    assert "Lines with all that they call" not in shown(capsys, "job.run")
    assert "Lines with all that they call" in shown(capsys, "job.run", "--tree")
    assert "1 s parse (parser.py:5)" in shown(capsys, "job.run", "--packages", "sqlglot")
