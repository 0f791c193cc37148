"""Groups the samples of a recording by thread and time, for flame charts."""

from collections import defaultdict

from ingest.profiles.formats.jfr.event_types import EVENT_TYPES
from ingest.profiles.formats.jfr.recording import read_timed_samples
from ingest.profiles.formats.stack_tree import ROOT, StackTree
from ingest.profiles.formats.tracks import Tracks, add_timed_samples
from ingest.profiles.limits import Limits


def track_jfr(data: bytes, limits: Limits, tracks: Tracks) -> None:
    """Add the CPU and wall-time samples to ``tracks``, one track per thread and event class. Raises ConversionError."""
    samples = read_timed_samples(data, limits.max_profile_size_bytes)
    tree = StackTree((), limits)
    nodes = [_node(tree, names) for names in samples.stacks]
    of_kind: dict[int, dict[int, list[tuple[int, int]]]] = defaultdict(lambda: defaultdict(list))
    for kind, thread, stack, time_ns in samples.rows.tolist():
        of_kind[kind][thread].append((time_ns, nodes[stack]))
    for kind, threads in of_kind.items():
        named = f" · {EVENT_TYPES[kind].name}" if len(of_kind) > 1 else ""
        add_timed_samples([(tracks.track(samples.threads[at] + named, tree, ROOT), own) for at, own in threads.items()])


def _node(tree: StackTree, names: list[str]) -> int:
    node = ROOT
    for name in names:
        node = tree.named_child(node, name)
    return node
