"""query, top, diff, types and export against the demo's profiles in a real cluster."""

import gzip
import json
import re
import time
from pathlib import Path

import pytest

from phlareweb.cli.query import FORMATS
from phlareweb.common.proto import profile_pb2
from tests.support.clients.command_line import Run

pytestmark = [pytest.mark.integration, pytest.mark.usefixtures("demo")]

CHECKOUT = '{service_name="checkout"}'
MEMORY = "memory:inuse_space:bytes:space:bytes"


def document(phlare: Run, *arguments: str) -> dict[str, object]:
    ended = phlare(*arguments, "--json")
    assert ended.returncode == 0, ended.stdout + ended.stderr
    read: dict[str, object] = json.loads(ended.stdout)
    return read


def test_the_slower_release_is_reported_with_the_responsible_function(phlare: Run) -> None:
    releases = ("compare", "--service", "checkout", "--base", 'version="1.4.0"', "--head")
    slower = phlare(*releases, 'version="1.5.0"', "--fail-if", "+2pp")
    assert slower.stdout.splitlines()[0].startswith("load_tax_rate is new: "), slower.stdout + slower.stderr
    assert slower.returncode == 1
    equal = phlare(*releases, 'version="1.4.0"')
    assert (equal.returncode, "No function changed significantly" in equal.stdout) == (0, True)


def test_top_per_call_lists_routes_and_divides_functions(phlare: Run) -> None:
    parcels = '{service_name="tracking", route="/parcels/{number}"}'
    ended = phlare("top", "--per-call", parcels)
    _, row, _, headline, *_ = ended.stdout.splitlines()
    _, cpu, unit, _, _, queries, _, method, route, *_ = row.split()
    assert (method, route) == ("GET", "/parcels/{number}"), ended.stdout + ended.stderr
    assert float(queries) == pytest.approx(1, abs=0.02)
    assert headline.split()[1:4] == [unit, "per", "call"]
    assert float(headline.split()[0]) == pytest.approx(float(cpu), rel=0.01)
    uncounted = phlare("top", "--per-call", CHECKOUT)
    assert (uncounted.returncode, "No calls were counted" in uncounted.stderr) == (1, True)


def test_types_are_listed(phlare: Run) -> None:
    listed = phlare("types").stdout.splitlines()

    assert MEMORY in listed
    assert listed == sorted(listed)


def test_a_call_tree_starts_at_the_total(phlare: Run) -> None:
    lines = phlare("query", CHECKOUT).stdout.splitlines()

    assert re.fullmatch(r" *\S+ \S+  100\.0 %  total", lines[0])
    assert len(lines) > 5


def test_top_has_the_same_total_as_the_tree_and_is_sorted(phlare: Run) -> None:
    graph, table = document(phlare, "query", CHECKOUT), document(phlare, "top", CHECKOUT)

    assert table["total"] == graph["total"]
    selves = [one["self"] for one in table["functions"]]  # type: ignore[attr-defined]
    assert selves == sorted(selves, reverse=True)
    assert "function" in phlare("top", CHECKOUT).stdout


def test_top_warns_that_sample_counts_are_no_times(phlare: Run) -> None:
    counts = phlare("top", CHECKOUT, "--type", "process_cpu:samples:count:cpu:nanoseconds")

    assert "not proportional to time" in counts.stderr
    assert "Use --type cpu.\n" in counts.stderr
    assert "not proportional" not in phlare("top", CHECKOUT).stderr


def test_the_type_can_be_given_inside_or_outside_the_selector(phlare: Run) -> None:
    now = int(time.time())
    fixed = ("--from", str(now - 7200), "--until", str(now - 120))  # a gauge's average depends on the range
    beside = document(phlare, "top", '{service_name="catalog"}', "--type", MEMORY, *fixed)
    inside = document(phlare, "top", MEMORY + '{service_name="catalog"}', *fixed)

    assert beside["unit"] == inside["unit"] == "bytes"
    assert beside["total"] == inside["total"]


def test_a_regression_is_listed_first_in_a_diff(phlare: Run) -> None:
    old, new = '{service_name="checkout", version="1.4.0"}', '{service_name="checkout", version="1.5.0"}'
    changes = document(phlare, "diff", new, "--against", old)

    assert changes["left_total"]
    assert changes["right_total"]
    shown = phlare("diff", new, "--against", old)
    assert shown.returncode == 0
    assert "load_tax_rate" in "".join(shown.stdout.splitlines()[:6])


def test_a_diff_without_a_baseline_is_a_usage_error(phlare: Run) -> None:
    ended = phlare("diff", CHECKOUT)

    assert ended.returncode == 2
    assert "--against" in ended.stderr


def test_pprof_can_read_an_export(phlare: Run, tmp_path: Path) -> None:
    path = tmp_path / "checkout.pb.gz"
    response = document(phlare, "export", CHECKOUT, "-o", str(path))

    profile = profile_pb2.Profile.FromString(gzip.decompress(path.read_bytes()))
    assert profile.sample
    assert response["bytes"] == path.stat().st_size


@pytest.mark.parametrize(
    "arguments",
    [
        *(("export", CHECKOUT, f"--format={name}") for name in FORMATS),
        ("report", "--format=html"),
        ("report", "--format=markdown"),
    ],
)
@pytest.mark.generated
def test_an_output_file_replaces_its_own_kind_but_no_script(phlare: Run, tmp_path: Path, arguments: tuple) -> None:
    (script := tmp_path / "job").write_text("print(1)\n")

    statuses = [phlare(*arguments, "-o", str(path)).returncode for path in (tmp_path / "out", tmp_path / "out", script)]

    assert (statuses, script.read_text()) == ([0, 0, 1], "print(1)\n")


def test_an_export_can_be_piped(phlare: Run) -> None:
    ended = phlare("export", CHECKOUT, "--format", "collapsed", "-o", "-")

    assert ended.returncode == 0
    assert all(re.search(r" \d+$", line) for line in ended.stdout.splitlines())


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (("query", "{service_name="), "selector"),
        (("query", "{}", "--type", "nonsense"), "profile"),
        (("top", "{}", "--from", "yesterday"), "from"),
        (("query", "{}", "--from", "now-2h", "--until", "now-3h"), "after"),
    ],
)
def test_a_rejection_gives_a_message_and_an_exit_code(phlare: Run, arguments: tuple[str, ...], said: str) -> None:
    ended = phlare(*arguments)

    assert ended.returncode == 1
    assert said in ended.stderr.lower()
    assert "Traceback" not in ended.stderr


def test_a_range_without_data_says_what_to_do(phlare: Run) -> None:
    ended = phlare("query", "{}", "--from", "now-3h", "--until", "now-2h")

    assert ended.returncode == 1
    assert "phlare doctor" in ended.stderr


def test_an_unreachable_server_has_its_own_exit_code(phlare: Run) -> None:
    ended = phlare("types", PHLARE_URL="http://127.0.0.1:1")

    assert ended.returncode == 3
    assert "phlareweb up" in ended.stderr
