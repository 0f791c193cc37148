"""An uploaded file shows what its own tool reports: self and total of the top 20 functions, within 1 %.

`make clients` runs this. It needs go, jfr, perf and python3.15 on the PATH, and installs yappi and PyTorch. Set
TORCH_PYTHON to an interpreter that has PyTorch to avoid that download.
"""

import gzip
import json
import os
import pstats
import re
import shutil
import sys
from collections import Counter
from collections.abc import Hashable, Iterable, Mapping, Sequence
from itertools import pairwise
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest

from phlareweb.common.proto import profile_pb2
from tests.integration.clients.newest.desk import HERE, Desk
from tests.support.clients.toolchains import require
from tests.support.cluster.cluster import Cluster

pytestmark = pytest.mark.integration

TOP, TOLERANCE = 20, 0.01
WALL, CPU = "wall:wall:nanoseconds:", "process_cpu:cpu:nanoseconds:"

#: Self and total by function. None is a figure that cannot be compared; docs/reference/formats.md gives the reason.
Report = Mapping[Any, tuple[float | None, float | None]]


@pytest.fixture
def desk(shared_cluster: Cluster, tmp_path: Path) -> Desk:
    shutil.copytree(HERE / "reports", tmp_path, dirs_exist_ok=True)
    return Desk(tmp_path, shared_cluster, f"report-{os.urandom(4).hex()}")


def get(desk: Desk, path: str, **parameters: object) -> bytes:
    query = urlencode({"query": f'{{service_name="{desk.service}"}}', **parameters})
    status, body, _ = desk.cluster.request("GET", f"/api/v1/{path}?{query}")
    assert status == 200, body
    return body


def type_id(desk: Desk, prefix: str) -> str:
    names = json.loads(get(desk, "labels/__profile_type__/values"))["names"]
    (found,) = (name for name in names if name.startswith(prefix))
    return str(found)


def shown_by_name(desk: Desk, prefix: str) -> Report:
    functions = json.loads(get(desk, "top", profile_type=type_id(desk, prefix), limit=10_000))["functions"]
    return {one["name"]: (one["self"], one["total"]) for one in functions}


def shown_by_line(desk: Desk, prefix: str) -> Report:
    """Return the figures by file, line and name, which is how pstats tells functions apart."""
    exported = get(desk, "export", profile_type=type_id(desk, prefix), format="pprof", max_nodes=1_000_000)
    profile = profile_pb2.Profile.FromString(gzip.decompress(exported))
    texts, functions = profile.string_table, {one.id: one for one in profile.function}
    keys = {
        one.id: (texts[function.filename] or "~", one.line[0].line, texts[function.name])
        for one in profile.location
        for function in [functions[one.line[0].function_id]]
    }
    return report_of(([keys[at] for at in sample.location_id], sample.value[0]) for sample in profile.sample)


def report_of(samples: Iterable[tuple[Sequence[Hashable], float]]) -> Report:
    """Return the report for stacks, leaf first, with their values."""
    own, total = Counter[Hashable](), Counter[Hashable]()
    for stack, value in samples:
        own.update({stack[0]: value})
        total.update(dict.fromkeys(stack, value))
    return {function: (own[function], total[function]) for function in total}


def assert_same(shown: Report, reported: Report, rounding: float = 0) -> None:
    """Compare the top functions by self and by total. `rounding` is the precision in which the tool prints."""
    top = {
        function
        for column in (0, 1)
        for function in sorted(reported, key=lambda function: -(reported[function][column] or 0))[:TOP]
    }
    differences = [
        (max(abs(ours - theirs) - rounding, 0) / max(theirs, 1), str(function), ours, theirs)
        for function in top
        for ours, theirs in zip(shown.get(function, (0, 0)), reported[function], strict=True)
        if ours is not None and theirs is not None
    ]
    print(f"{len(top)} functions, largest difference {max(differences)[0]:.3%}")
    assert any(theirs for *_, theirs in differences)
    assert [one for one in differences if one[0] > TOLERANCE] == []


def pstats_report(path: Path) -> Report:
    """With threads, cProfile can report less cumulative time than self time, which no set of stacks can have."""
    rows = pstats.Stats(str(path)).stats  # type: ignore[attr-defined]
    return {function: (1e9 * row[2], 1e9 * max(row[2:4])) for function, row in rows.items()}


@pytest.mark.parametrize("threads", ["0", "2"])
def test_upload_matches_cprofile(desk: Desk, threads: str) -> None:
    desk.run(sys.executable, "-m", "cProfile", "-o", "profile", "shop.py", threads)
    desk.upload()
    assert_same(shown_by_line(desk, WALL), pstats_report(desk.folder / "profile"), rounding=1)


@pytest.mark.parametrize(
    ("clock", "prefix", "options"), [("wall", WALL, ()), ("cpu", CPU, ()), ("wall", WALL, ("-b",))]
)
def test_upload_matches_yappi(desk: Desk, clock: str, prefix: str, options: tuple[str, ...]) -> None:
    desk.pip("yappi")
    desk.run("bin/python", "-m", "yappi", *options, "-c", clock, "-f", "pstat", "-o", "profile", "shop.py", "2")
    desk.upload(type=clock)
    assert_same(shown_by_line(desk, prefix), pstats_report(desk.folder / "profile"), rounding=1)


@pytest.mark.parametrize(("mode", "prefix"), [("wall", WALL), ("cpu", CPU)])
@pytest.mark.parametrize("output", ["pstats", "binary", "jsonl"])
def test_upload_matches_profiling_sampling(desk: Desk, output: str, mode: str, prefix: str) -> None:
    python = require("python3.15")
    profiler = (python, "-m", "profiling.sampling")
    desk.run(*profiler, "run", "--all-threads", "--mode", mode, "--binary", "-o", "binary", "shop.py", "2")
    for other in ("pstats", "jsonl"):
        desk.run(*profiler, "replay", f"--{other}", "-o", other, "binary")
    desk.upload(output, **({"type": mode} if output == "pstats" else {}))
    dump = "import json, pstats; print(json.dumps([(k, row[2:4]) for k, row in pstats.Stats('pstats').stats.items()]))"
    rows = json.loads(desk.run(python, "-c", dump))
    reported = {
        (file, max(line, 0), name): (1e9 * own, None if output == "jsonl" else 1e9 * total)
        for (file, line, name), (own, total) in rows
    }
    assert_same(shown_by_line(desk, prefix), reported, rounding=1)


@pytest.mark.parametrize("stacks", ["no stacks", "stacks"])
def test_upload_matches_pytorch(desk: Desk, stacks: str) -> None:
    python = os.environ.get("TORCH_PYTHON")
    if not python:
        desk.pip("torch")
    reported = json.loads(desk.run(python or "bin/python", "train.py", stacks, OMP_NUM_THREADS="1").splitlines()[-1])
    desk.upload()
    if stacks == "stacks":
        recursive = recursive_names(json.loads((desk.folder / "profile").read_bytes())["traceEvents"])
        reported = {
            name: (own if "::" in name else None, None if name in recursive else total)
            for name, (own, total) in reported.items()
        }
    assert_same(shown_by_name(desk, WALL), reported, rounding=1000)


def recursive_names(events: list[dict[str, Any]]) -> set[str]:
    """Return the names of spans that begin inside a span of the same name."""
    spans = sorted((one["name"], one["ts"], one["dur"]) for one in events if one["ph"] == "X")
    return {
        name for (name, start, length), (other, later, _) in pairwise(spans) if name == other and later < start + length
    }


@pytest.mark.parametrize(
    ("options", "prefix", "period"),
    [
        (("-e", "cpu-clock", "-c", "1000000", "-g"), "process_cpu:samples:", 1_000_000),
        (("-e", "cpu-clock", "-c", "1000000"), "process_cpu:samples:", 1_000_000),
        (("-e", "page-faults", "-F", "2000", "-g"), "page_faults:page_faults:", 1),
    ],
    ids=["call graphs", "no call graphs", "varying periods"],
)
def test_upload_matches_perf(desk: Desk, options: tuple[str, ...], prefix: str, period: int) -> None:
    perf = require("perf")
    desk.run(perf, "record", "-N", "-o", "data", *options, "--", sys.executable, "shop.py", "2")
    (desk.folder / "profile").write_text(desk.run(perf, "script", "-i", "data", "--no-inline"), "utf-8")
    desk.upload()
    text = desk.run(
        perf,
        "report",
        "-i",
        "data",
        "--stdio",
        "--no-inline",
        "--show-total-period",
        "-g",
        "none",
        "-s",
        "sym",
        "-t",
        ";",
    )
    whole = int(re.findall(r"Event count \(approx\.\): (\d+)", text)[0]) / period
    rows = re.findall(r"^ *([\d.]+)% *;(?: *[\d.]+% *;)? *(\d+) *;\[.\] (?!0x|0{16})([^\s;]+)", text, re.MULTILINE)
    names = Counter(name for *_, name in rows)  # perf lists equal names of different binaries separately
    reported = {name: (int(own) / period, float(share) / 100 * whole) for share, own, name in rows if names[name] == 1}
    assert_same(shown_by_name(desk, prefix), reported, rounding=whole / 20_000)


@pytest.mark.parametrize(
    ("file", "prefix", "unit", "variant"),
    [
        ("cpu", CPU, "ns", {}),
        ("heap", "memory:alloc_space:", "B", {}),
        ("block", "block:delay:", "ns", {}),
        ("cpu", CPU, "ns", {"drop_frames": r"runtime\..*|sort\..*", "keep_frames": r"runtime\.map.*|sort\.Slice"}),
    ],
    ids=["cpu", "heap", "block", "drop_frames"],
)
def test_upload_matches_go_tool_pprof(desk: Desk, file: str, prefix: str, unit: str, variant: dict[str, str]) -> None:
    go, path = require("go"), desk.folder / file
    desk.run(go, "run", "shop.go")
    profile = profile_pb2.Profile.FromString(gzip.decompress(path.read_bytes()))
    for field, expression in variant.items():
        setattr(profile, field, len(profile.string_table))
        profile.string_table.append(expression)
    path.write_bytes(profile.SerializeToString())
    desk.upload(file, __delta__="false")  # the only profile of its process
    options = ("-top", "-nodefraction=0", "-symbolize=none", f"-unit={unit}", f"-sample_index={prefix.split(':')[1]}")
    text = desk.run(go, "tool", "pprof", *options, file)
    rows = re.findall(
        r"^ *(\d+)\w* +\S+% +\S+% +(\d+)\w* +\S+% +(.+?)(?: \((?:partial-)?inline\))?$", text, re.MULTILINE
    )
    reported = {name: (int(own), int(total)) for own, total, name in rows if "[" not in name}  # not generic functions
    assert_same(shown_by_name(desk, prefix), reported)


@pytest.mark.parametrize(
    ("event", "prefix"),
    [("jdk.ExecutionSample", CPU), ("jdk.JavaMonitorEnter", "mutex:delay:"), ("jdk.ThreadPark", "block:delay:")],
)
def test_upload_matches_jfr_print(desk: Desk, event: str, prefix: str) -> None:
    desk.run(require("java"), "-XX:StartFlightRecording=filename=profile.jfr,settings=profile", "Shop.java")
    desk.upload("profile.jfr")
    printed = desk.run(require("jfr"), "print", "--json", "--stack-depth", "999", "--events", event, "profile.jfr")
    samples = []
    for values in (one["values"] for one in json.loads(printed)["recording"]["events"]):
        methods = [frame["method"] for frame in (values["stackTrace"] or {"frames": []})["frames"]]
        seconds = float(values.get("duration", "PT0.01S")[2:-1])  # the profile settings sample every 10 ms
        if methods:
            samples.append(([f"{one['type']['name']}.{one['name']}" for one in methods], 1e9 * seconds))
    reported = {name: row for name, row in report_of(samples).items() if "$$Lambda" not in name and "0x" not in name}
    assert_same(shown_by_name(desk, prefix), reported)
