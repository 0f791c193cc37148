"""Converts the V8 CPU profiles that are embedded in traces from Node or from Chrome's Performance panel.

A trace is a list of events, either bare or under ``traceEvents``. ``Profile`` starts a thread's profile, and each
``ProfileChunk`` with the same process and id adds nodes and samples to it. Older versions write one complete
``CpuProfile``. Chrome's other events are tasks and are ignored. In traces from other programs, spans are treated as
function calls; see :mod:`ingest.profiles.formats.trace_events`.

Chrome drops events when its buffer is full. Nodes from a lost chunk appear as ``(missing)``, so that the total time is
preserved, and are counted as dropped.
"""

from collections import Counter
from collections.abc import Sequence

import msgspec

from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.errors import malformed
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.json_file import closed_array, decode_json
from ingest.profiles.formats.stack_tree import ROOT, StackTree
from ingest.profiles.formats.trace_events import (
    SpanEvent,
    StackFrame,
    StackSample,
    Thread,
    add_samples_of_frames,
    add_spans,
    spans_of,
)
from ingest.profiles.formats.tracks import Track, Tracks
from ingest.profiles.formats.v8.tree import CallFrame, Node, add_samples
from ingest.profiles.labels.labels import LABEL_NAME
from ingest.profiles.limits import Limits
from phlareweb.common.time_units import NS_PER_US

_PROFILE_EVENTS = ("Profile", "ProfileChunk", "CpuProfile")
_THREAD_NAME = "thread_name"
_MISSING = CallFrame("(missing)")
_DROPPED_NODES = "missing_nodes"
#: Occurs in the categories of Chrome's own traces, whose spans are browser tasks and not functions.
_OF_CHROME = "devtools"
_MAX_START_US = 9e15


class _Event(SpanEvent):
    id: int | str = ""


class _Viztracer(msgspec.Struct):
    overflow: bool = False


class _Trace(msgspec.Struct, rename="camel"):
    trace_events: list[_Event]
    samples: msgspec.Raw = msgspec.Raw(b"[]")
    stack_frames: msgspec.Raw = msgspec.Raw(b"{}")
    viztracer: _Viztracer = msgspec.field(default_factory=_Viztracer, name="viztracer_metadata")


class _CpuProfile(msgspec.Struct, rename="camel"):
    nodes: list[Node] = []
    samples: list[int] = []
    time_deltas: list[int | float] = []
    start_time: object = None  #: microseconds; not needed for sums, so any type is accepted


class _Data(msgspec.Struct, rename="camel"):
    cpu_profile: _CpuProfile = msgspec.field(default_factory=_CpuProfile)
    time_deltas: list[int | float] = []
    start_time: object = None


class _Arguments(msgspec.Struct):
    data: _Data = msgspec.field(default_factory=_Data)


class _Named(msgspec.Struct):
    name: str = ""


class _Thread(msgspec.Struct):
    """The profile of one thread, assembled from its chunks."""

    pid: int | str
    tid: int | str
    nodes: list[Node] = []
    samples: list[int] = []
    deltas_us: list[int | float] = []
    start_ns: int = 0


def convert_chrome_trace(
    data: bytes, hints: ImportHints, limits: Limits, tracks: Tracks | None = None
) -> list[ConvertedProfile]:
    """Convert a trace to a wall-time profile. If there are several threads, each thread becomes a root frame."""
    is_list = data.lstrip()[:1] == b"["
    trace = _Trace(decode_json(closed_array(data), list[_Event])) if is_list else decode_json(data, _Trace)
    meaning = hints.meaning_of_times("wall")
    tree = StackTree((meaning.sample_type,), limits)
    dropped = _add_profiles(trace, tree, tracks)
    if dropped is None:
        dropped = Counter()
        if any(_OF_CHROME in event.cat for event in trace.trace_events) or not _add_calls(trace, tree, tracks, dropped):
            raise malformed("the Chrome recording has no CPU profile; record again with JavaScript samples enabled")
    pprof = tree.pprof(meaning.period_type, meaning.period, hints.timestamp_ns())
    return [ConvertedProfile(((LABEL_NAME, meaning.metric_name),), pprof, dict(dropped), _notes(trace, dropped))]


def _notes(trace: _Trace, dropped: Counter[str]) -> tuple[str, ...]:
    notes = []
    if trace.viztracer.overflow:
        notes.append(
            "viztracer's buffer overflowed and lost the earliest calls. Their time is missing, or is shown "
            "as self time of their callers. Record with a larger --tracer_entries."
        )
    if dropped["missing_ends"]:
        notes.append(
            "Some calls had not ended when the recording stopped. These calls are shown as running until the "
            "last event of their thread."
        )
    return tuple(notes)


def _add_profiles(trace: _Trace, tree: StackTree, tracks: Tracks | None) -> Counter[str] | None:
    """Add the trace's V8 CPU profiles to ``tree``.

    Returns a counter with the number of missing nodes, or None if the trace has no CPU profile.
    """
    threads = [thread for thread in _threads(trace.trace_events) if thread.samples]
    if not threads:
        return None
    roots = _roots(trace, tree, [(thread.pid, thread.tid) for thread in threads], tracks)
    missing_count = 0
    for thread, (root, track) in zip(threads, roots, strict=True):
        missing = _missing_nodes(thread)
        missing_count += len(missing)
        add_samples(tree, root, [*thread.nodes, *missing], thread.samples, thread.deltas_us, track, thread.start_ns)
    return +Counter({_DROPPED_NODES: missing_count})


def _add_calls(trace: _Trace, tree: StackTree, tracks: Tracks | None, skipped: Counter[str]) -> bool:
    """Add the function calls in a trace that has no V8 profile. Return whether any call was found."""
    if samples := decode_json(bytes(trace.samples), list[StackSample]):
        threads = list(dict.fromkeys((sample.pid, sample.tid) for sample in samples))
        frames = decode_json(bytes(trace.stack_frames), dict[str, StackFrame])
        roots = dict(zip(threads, _roots(trace, tree, threads, tracks), strict=True))
        root_of = {thread: root for thread, (root, _) in roots.items()}
        add_samples_of_frames(tree, root_of, samples, frames, {thread: track for thread, (_, track) in roots.items()})
        return True
    spans = spans_of(trace.trace_events, tree, skipped)
    for (root, track), those in zip(_roots(trace, tree, list(spans), tracks), spans.values(), strict=True):
        add_spans(tree, root, those, track)
    return bool(spans)


def _roots(
    trace: _Trace, tree: StackTree, threads: Sequence[Thread], tracks: Tracks | None
) -> list[tuple[int, Track | None]]:
    """Return each thread's root node and track. If there are several threads, each root is a frame named after its
    thread.
    """
    if len(threads) == 1:
        return [(ROOT, tracks.track("", tree, ROOT) if tracks else None)]
    names = {
        (event.pid, event.tid): decode_json(bytes(event.args), _Named).name
        for event in trace.trace_events
        if event.name == _THREAD_NAME
    }
    called = [names.get((pid, tid)) or f"thread {tid}" for pid, tid in threads]
    roots = [tree.named_child(ROOT, name) for name in called]
    return [
        (root, tracks.track(name, tree, root) if tracks else None) for name, root in zip(called, roots, strict=True)
    ]


def _missing_nodes(thread: _Thread) -> list[Node]:
    """Return a placeholder for each node that is referenced but never defined. Placeholders are children of the root.

    If none of the sampled nodes is defined, the trace is corrupt rather than missing a chunk, and no placeholders are
    returned.
    """
    known = {node.id for node in thread.nodes}
    if known.isdisjoint(thread.samples):
        return []
    named = {*thread.samples, *(node.parent for node in thread.nodes if node.parent is not None)}
    return [Node(ident, _MISSING, parent=thread.nodes[0].id) for ident in sorted(named - known)]


def _threads(events: list[_Event]) -> list[_Thread]:
    threads: dict[tuple[int | str, int | str], _Thread] = {}
    for event in events:
        if event.name not in _PROFILE_EVENTS:
            continue
        # Chunks carry the id of the sampler's thread. Only the first event has the id of the sampled thread.
        thread = threads.setdefault((event.pid, event.id), _Thread(event.pid, event.tid))
        part = decode_json(bytes(event.args), _Arguments).data
        start_us = part.start_time or part.cpu_profile.start_time
        if isinstance(start_us, int | float) and abs(start_us) < _MAX_START_US:
            thread.start_ns = round(start_us * NS_PER_US)
        thread.nodes += part.cpu_profile.nodes
        thread.samples += part.cpu_profile.samples
        thread.deltas_us += part.time_deltas or part.cpu_profile.time_deltas
    return list(threads.values())
