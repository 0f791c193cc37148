"""A generated CPU profile, and a writer of it for each upload format."""

from __future__ import annotations

import marshal
import random
import struct
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, NamedTuple

import msgspec
from msgspec.json import encode

from ingest.api.proto import otlp_pb2
from ingest.profiles.formats.detect import FileFormat
from ingest.profiles.formats.memray import CSV_HEADER
from ingest.profiles.formats.speedscope import SCHEMA
from phlareweb.common.proto import profile_pb2
from tests.support.formats.jfr.recording_writer import Event, run_of, write_chunk

INTERVAL_MS = 10
_MAX_DEPTH = 36
_PACKAGES = 12
#: The caller of the outermost function.
_NO_NODE = -1


class Function(NamedTuple):
    name: str
    file: str


class Node(NamedTuple):
    """One distinct stack. Its fields refer to the tables of a :class:`CallTree`."""

    parent: int
    stack: tuple[int, ...]  #: functions, outermost first
    samples: int


@dataclass(frozen=True)
class CallTree:
    functions: list[Function]
    nodes: list[Node]  #: parents first

    def children(self) -> dict[int, list[int]]:
        children = defaultdict(list)
        for index, node in enumerate(self.nodes):
            children[node.parent].append(index)
        return children


def call_tree(stacks: int, seed: str) -> CallTree:
    """Return a tree with ``stacks`` distinct stacks, most of them deep. A function occurs at one depth only."""
    generator = random.Random(seed)
    per_depth = max(stacks // _MAX_DEPTH, 2)
    numbers = {(0, 0): 0}
    nodes, known = [Node(_NO_NODE, (0,), 1)], set()
    while len(nodes) < stacks:
        parent = max(len(nodes) - 1 - int(generator.expovariate(50 / stacks)), 0)
        if len(nodes[parent].stack) == _MAX_DEPTH:
            parent = generator.randrange(len(nodes))
        callers = nodes[parent].stack
        name = len(callers), generator.randrange(per_depth)
        if len(callers) < _MAX_DEPTH and (parent, name) not in known:
            known.add((parent, name))
            nodes.append(Node(parent, (*callers, numbers.setdefault(name, len(numbers))), generator.randint(1, 5)))
    functions = [
        Function(f"step_{depth}_{number}", f"package{number % _PACKAGES}/layer{depth}.py") for depth, number in numbers
    ]
    return CallTree(functions, nodes)


def _joined(tree: CallTree, layout: str, separator: str, step: int = 1) -> Iterator[tuple[str, int]]:
    """Yield each stack as text, with its samples. A ``step`` of -1 puts the leaf first."""
    frames = [layout.format(*function) for function in tree.functions]
    return ((separator.join(frames[index] for index in node.stack[::step]), node.samples) for node in tree.nodes)


def _collapsed(tree: CallTree) -> bytes:
    return "".join(f"{stack} {samples}\n" for stack, samples in _joined(tree, "{} ({}:7)", ";")).encode()


def unrelated_stacks(tree: CallTree) -> bytes:
    """Return collapsed stacks that part near the root, as those of a recursive or callback-driven program do."""
    return "".join(f"{stack} {samples}\n" for stack, samples in _joined(tree, "{} ({}:7)", ";", -1)).encode()


def _austin(tree: CallTree) -> bytes:
    lines = (f"P1;T1;{stack} {samples * INTERVAL_MS * 1000}\n" for stack, samples in _joined(tree, "{1}:{0}:7", ";"))
    return "".join(["# austin: 3.7.0\n# mode: cpu\n", *lines]).encode()


def _perf_script(tree: CallTree) -> bytes:
    stacks = _joined(tree, "\t    55d0a1c3 {}+0x21 (/srv/shop)\n", "", -1)
    return "".join(
        f"shop 4711 {at / 100:.6f}: {samples * INTERVAL_MS * 10**6} cpu-clock:\n{stack}\n"
        for at, (stack, samples) in enumerate(stacks)
    ).encode()


def _memray_csv(tree: CallTree) -> bytes:
    rows = (f"MALLOC,{count},{count * 64},1,0x1,{stack}\n" for stack, count in _joined(tree, "{};{};7", "|", -1))
    return "".join([",".join(CSV_HEADER), "\n", *rows]).encode()


def _memray_json(tree: CallTree) -> bytes:
    functions = [{"name": name, "module": file} for name, file in tree.functions]
    events = [{"callchain": node.stack[::-1], "cost": [node.samples * 64]} for node in tree.nodes]
    return encode({"functions": functions, "events": events})


def _pyinstrument(tree: CallTree) -> bytes:
    frames = [f"{name}\0{file}\0{5}\x01l7" for name, file in tree.functions]
    records = [([frames[index] for index in node.stack], node.samples * INTERVAL_MS / 1000) for node in tree.nodes]
    return encode({"start_time": 0, "duration": sum(seconds for _, seconds in records), "frame_records": records})


def _phlare_run(tree: CallTree) -> bytes:
    stacks = [(node.stack[::-1], *[node.samples * INTERVAL_MS * 10**6] * 2, 0) for node in tree.nodes]
    no_tables, interval_ns = {"tables": [], "notes": []}, INTERVAL_MS * 10**6
    run = {"format": "phlareweb run", "version": 1, "service": "job", "title": "job.py", "history_key": ""}
    run |= {"start_ns": 0, "duration_ns": sum(stack[1] for stack in stacks), "has_failed": False, "has_tree": False}
    run |= {"cpu_sample_ns": interval_ns, "wait_sample_ns": interval_ns, "packages": [], "command_package": ""}
    run |= {"peak_memory": [], "sources": {}, "summary": no_tables, "long_summary": no_tables}
    return encode(run | {"frames": [(*function, 7) for function in tree.functions], "stacks": stacks})


def _speedscope(tree: CallTree) -> bytes:
    profile = {
        "type": "sampled",
        "unit": "milliseconds",
        "samples": [node.stack for node in tree.nodes],
        "weights": [node.samples * INTERVAL_MS for node in tree.nodes],
    }
    frames = [function._asdict() for function in tree.functions]
    return encode({"$schema": SCHEMA, "shared": {"frames": frames}, "profiles": [profile]})


def _call_frame(tree: CallTree, index: int) -> dict[str, object]:
    name, file = tree.functions[tree.nodes[index].stack[-1]]
    return {"functionName": name, "url": file, "lineNumber": 6}


def _cpuprofile(tree: CallTree) -> bytes:
    children = tree.children()
    nodes = [{"id": at, "callFrame": _call_frame(tree, at), "children": children[at]} for at in range(len(tree.nodes))]
    samples = [index for index, node in enumerate(tree.nodes) for _ in range(node.samples)]
    return encode({"nodes": nodes, "samples": samples, "timeDeltas": [INTERVAL_MS * 1000] * len(samples)})


def _heapprofile(tree: CallTree) -> bytes:
    children = tree.children()

    def nested(index: int) -> dict[str, object]:
        below = [nested(child) for child in children[index]]
        return {"callFrame": _call_frame(tree, index), "selfSize": tree.nodes[index].samples * 64, "children": below}

    return encode({"head": nested(0)})


def _chrome_trace(tree: CallTree) -> bytes:
    children, events = tree.children(), []

    def add_span(index: int, start_us: int) -> int:
        node = tree.nodes[index]
        event = {"name": tree.functions[node.stack[-1]].name, "pid": 1, "tid": 1}
        events.append(event | {"ph": "B", "ts": start_us})
        end_us = start_us + node.samples * INTERVAL_MS * 1000
        for child in children[index]:
            end_us = add_span(child, end_us)
        events.append(event | {"ph": "E", "ts": end_us})
        return end_us

    add_span(0, 0)
    return encode(events)


def _gecko(tree: CallTree) -> bytes:
    count = len(tree.functions)
    shared = {
        "stringArray": [name for name, _ in tree.functions],
        "funcTable": {"name": list(range(count))},
        "frameTable": {"func": list(range(count)), "line": [7] * count},
        "stackTable": {
            "frame": [node.stack[-1] for node in tree.nodes],
            "prefix": [None if node.parent == _NO_NODE else node.parent for node in tree.nodes],
        },
    }
    samples = {"stack": list(range(len(tree.nodes))), "weight": [node.samples for node in tree.nodes]}
    meta = {"interval": INTERVAL_MS, "preprocessedProfileVersion": 60}
    return encode({"meta": meta, "shared": shared, "threads": [{"name": "main", "samples": samples}]})


def _self_samples(tree: CallTree) -> Counter[int]:
    samples = Counter[int]()
    for node in tree.nodes:
        samples[node.stack[-1]] += node.samples
    return samples


def _pstats(tree: CallTree) -> bytes:
    keys = [(file, 5, name) for name, file in tree.functions]
    own, total, edges = _self_samples(tree), Counter[int](), Counter[tuple[int, int]]()
    for node in tree.nodes:
        total.update(dict.fromkeys(node.stack, node.samples))
        edges.update(dict.fromkeys(pairwise(node.stack), node.samples))

    def figures(own_samples: int, samples: int) -> tuple[int, int, float, float]:
        return samples, samples, own_samples * INTERVAL_MS / 1000, samples * INTERVAL_MS / 1000

    callers: dict[int, dict[object, object]] = defaultdict(dict)
    for (caller, callee), samples in edges.items():
        callers[callee][keys[caller]] = figures(0, samples)
    return marshal.dumps({key: (*figures(own[at], total[at]), callers[at]) for at, key in enumerate(keys)})


def _python_jsonl(tree: CallTree) -> bytes:
    texts = (text for function in tree.functions for text in function)
    frames = [{"frame_id": at, "func_str_id": 2 * at, "path_str_id": 2 * at + 1} for at in range(len(tree.functions))]
    records: dict[str, dict[str, object]] = {
        "meta": {"sample_interval_usec": INTERVAL_MS * 1000, "mode": "cpu"},
        "string_table": {"strings": [{"str_id": at, "value": text} for at, text in enumerate(texts)]},
        "frame_table": {"frames": frames},
        "agg": {"entries": [{"frame_id": at, "self": samples} for at, samples in _self_samples(tree).items()]},
        "end": {},
    }
    return msgspec.json.Encoder().encode_lines({"type": kind, "v": 0, **fields} for kind, fields in records.items())


def _varints(*numbers: int) -> bytes:
    written = bytearray()
    for number in numbers:
        for shift in range(0, number.bit_length() - 7, 7):
            written.append(number >> shift & 0x7F | 0x80)
        written.append(number >> max(number.bit_length() - 1, 0) // 7 * 7)
    return bytes(written)


def _python_binary(tree: CallTree) -> bytes:
    thread, full_stack, cpu_mode, header_bytes, footer_bytes = bytes(12), 1, 2, 64, 32
    samples = b"".join(thread + _varints(full_stack, 1, 0, len(node.stack), *node.stack[::-1]) for node in tree.nodes)
    strings = b"".join(_varints(len(text)) + text.encode() for function in tree.functions for text in function)
    count = len(tree.functions)
    frames = b"".join(_varints(2 * at + 1, 2 * at, 14, 0, 0, 0, 0) for at in range(count))
    strings_at = header_bytes + len(samples)
    frames_at = strings_at + len(strings)
    header = struct.pack("<4sI12xQ12xQQII", b"HCAT", 1, INTERVAL_MS * 1000, strings_at, frames_at, 0, cpu_mode)
    footer = struct.pack("<IIQ16x", 2 * count, count, frames_at + len(frames) + footer_bytes)
    return header + samples + strings + frames + footer


def _jfr(tree: CallTree) -> bytes:
    frames = [(file.removesuffix(".py"), name, 7) for name, file in tree.functions]
    events = [Event("jdk.ExecutionSample", at) for at, node in enumerate(tree.nodes) for _ in range(node.samples)]
    stacks = [tuple(frames[index] for index in node.stack[::-1]) for node in tree.nodes]
    return write_chunk([*run_of("cpu", interval=INTERVAL_MS * 10**6), *events], stacks)


def _strings(tree: CallTree) -> list[str]:
    """Return a string table. Function ``n`` has its name at ``3 + 2 * n``, followed by its file."""
    return ["", "cpu", "nanoseconds", *(text for function in tree.functions for text in function)]


def _pprof(tree: CallTree) -> bytes:
    kind = profile_pb2.ValueType(type=1, unit=2)
    profile = profile_pb2.Profile(string_table=_strings(tree), sample_type=[kind], period_type=kind)
    for at in range(len(tree.functions)):
        profile.function.add(id=at + 1, name=3 + 2 * at, filename=4 + 2 * at)
        profile.location.add(id=at + 1).line.add(function_id=at + 1, line=7)
    for node in tree.nodes:
        profile.sample.add(location_id=[at + 1 for at in node.stack[::-1]], value=[node.samples * INTERVAL_MS * 10**6])
    return profile.SerializeToString()


def otlp(tree: CallTree, services: int = 1) -> bytes:
    """Return a request in which the stacks are divided among ``services``. A single service has no name."""
    request: Any = otlp_pb2.ExportProfilesServiceRequest()
    tables = request.dictionary
    tables.string_table.extend(_strings(tree))
    for table in (tables.mapping_table, tables.function_table, tables.location_table, tables.stack_table):
        table.add()  # the first entry means none
    for at in range(len(tree.functions)):
        tables.function_table.add(name_strindex=3 + 2 * at, filename_strindex=4 + 2 * at)
        tables.location_table.add().lines.add(function_index=at + 1, line=7)
    kind = {"type_strindex": 1, "unit_strindex": 2}
    profiles = []
    for number in range(services):
        resource = request.resource_profiles.add()
        if services > 1:
            resource.resource.attributes.add(key="service.name", value={"string_value": f"process-{number}"})
        profiles.append(resource.scope_profiles.add().profiles.add(sample_type=kind, period_type=kind))
    for at, node in enumerate(tree.nodes):
        tables.stack_table.add(location_indices=[index + 1 for index in node.stack[::-1]])
        profiles[at % services].samples.add(stack_index=at + 1, values=[node.samples * INTERVAL_MS * 10**6])
    return bytes(request.SerializeToString())


WRITERS: dict[FileFormat, Callable[[CallTree], bytes]] = {
    FileFormat.PPROF: _pprof,
    FileFormat.COLLAPSED: _collapsed,
    FileFormat.PERF_SCRIPT: _perf_script,
    FileFormat.AUSTIN: _austin,
    FileFormat.SPEEDSCOPE: _speedscope,
    FileFormat.PSTATS: _pstats,
    FileFormat.PYTHON_BINARY: _python_binary,
    FileFormat.PYTHON_JSONL: _python_jsonl,
    FileFormat.MEMRAY_CSV: _memray_csv,
    FileFormat.MEMRAY_JSON: _memray_json,
    FileFormat.PYINSTRUMENT: _pyinstrument,
    FileFormat.CPUPROFILE: _cpuprofile,
    FileFormat.HEAPPROFILE: _heapprofile,
    FileFormat.CHROME_TRACE: _chrome_trace,
    FileFormat.GECKO: _gecko,
    FileFormat.JFR: _jfr,
    FileFormat.OTLP: otlp,
    FileFormat.PHLARE_RUN: _phlare_run,
}
