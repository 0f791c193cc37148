"""Groups the wall-time samples of a pprof file by thread or task. Requires per-sample end times, which
Datadog writes.
"""

from collections import defaultdict
from typing import Final

import numpy as np

from ingest.profiles.formats.errors import ConversionError, malformed
from ingest.profiles.formats.message_fields import Fields, MalformedMessageError
from ingest.profiles.formats.stack_tree import ROOT, StackTree
from ingest.profiles.formats.tracks import Tracks
from ingest.profiles.limits import Limits
from ingest.profiles.pprof.decode import DecodedProfile, decode_pprof
from ingest.profiles.reasons import Rejection

LABEL_END: Final = "end_timestamp_ns"
_WALL_TYPES: Final = ("wall-time", "wall")
#: Numbers of the pprof fields Profile.sample and Sample.label.
_SAMPLE, _LABEL = 2, 3
#: The column with a location's first line.
_FIRST_LINE: Final = 4
_UNKNOWN: Final = "[unknown]"


def track_pprof(data: bytes, limits: Limits, tracks: Tracks) -> None:
    """Add the samples that have an end time and a wall time to ``tracks``.

    ``data`` is uncompressed pprof. Raises ConversionError.
    """
    decoded = decode_pprof(data)
    if isinstance(decoded, Rejection):
        raise ConversionError(decoded)
    kinds = [decoded.string(kind) for kind, _ in decoded.types.tolist()]
    wall = next((kinds.index(name) for name in _WALL_TYPES if name in kinds), None)
    if wall is None:
        return
    if (np.diff(decoded.samples[:, 1]) != len(kinds)).any():
        raise malformed("malformed profile: a sample does not have a value for each sample type")
    tree = StackTree((), limits)
    frames = _frames(decoded, tree)
    refs, bounds = decoded.refs.tolist(), decoded.samples[:, 0].tolist()
    lengths_ns = decoded.values[wall :: len(kinds)].tolist()
    threads: dict[tuple[str | int, str | int], list[tuple[int, int, int]]] = defaultdict(list)
    names: dict[tuple[str | int, str | int], str] = {}
    for at, labels in _labels(data, decoded).items():
        end_ns = labels.get(LABEL_END)
        if not isinstance(end_ns, int) or lengths_ns[at] <= 0:
            continue
        node = ROOT
        for location in reversed(refs[bounds[at] : bounds[at + 1]]):
            for frame in frames.get(location) or [tree.frame(_UNKNOWN)]:
                node = tree.child(node, frame)
        thread, task = labels.get("thread id", ""), labels.get("task name", "")
        threads[thread, task].append((end_ns - lengths_ns[at], node, lengths_ns[at]))
        name = labels.get("thread name") or f"thread {thread}"
        names[thread, task] = f"{name} · {task}" if task else str(name)
    for key, samples in threads.items():
        interval_ns = sorted(length_ns for _, _, length_ns in samples)[len(samples) // 2]
        tracks.track(names[key], tree, ROOT).add_samples(samples, interval_ns)


def _labels(data: bytes, decoded: DecodedProfile) -> dict[int, dict[str, str | int]]:
    """Return the labels by sample index, including the numeric labels that ``decoded`` lacks."""
    try:
        labels = Fields.of_message(data).of(_SAMPLE).inner().of(_LABEL)
        columns = labels.inner().columns(len(labels), 3)
    except MalformedMessageError as error:
        raise malformed(f"the labels of the samples cannot be read: {error}") from None
    texts = {index: decoded.string(index) for index in np.unique(columns[:, :2]).tolist()}
    found: dict[int, dict[str, str | int]] = defaultdict(dict)
    for sample, (key, text, number) in zip(labels.message.tolist(), columns.tolist(), strict=True):
        found[sample][texts[key]] = texts[text] if text else number
    return found


def _frames(decoded: DecodedProfile, tree: StackTree) -> dict[int, list[int]]:
    """Return the frames of each location by its id, the outermost first."""
    frame_of = {ident: tree.frame(decoded.string(name)) for ident, name in decoded.functions[:, :2].tolist()}
    functions, bounds = decoded.lines[:, 0].tolist(), decoded.locations[:, _FIRST_LINE].tolist()
    return {
        ident: [
            frame_of[function] for function in reversed(functions[bounds[at] : bounds[at + 1]]) if function in frame_of
        ]
        for at, ident in enumerate(decoded.locations[:-1, 0].tolist())
    }
