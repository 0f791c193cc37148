"""Converts speedscope files: JSON with a frame table and any number of evented or sampled profiles.

The schema is at https://www.speedscope.app/file-format-schema.json. Profiles with the same name and unit are merged. If
they were stored separately, they would share a series and timestamp, and identical profiles would be dropped as
duplicates.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cache, partial
from itertools import pairwise

import msgspec

from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.errors import ConversionError, malformed
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.json_file import decode_json
from ingest.profiles.formats.kinds import CPU, UNIT_NS, WALL, Meaning, ValueKind, meaning_of, time_meaning_of
from ingest.profiles.formats.parameters import DEFAULT_SAMPLE_RATE
from ingest.profiles.formats.stack_tree import ROOT, StackTree
from ingest.profiles.formats.tracks import Track, Tracks
from ingest.profiles.labels.labels import LABEL_NAME, LABEL_SERVICE_NAME
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import SampleType
from phlareweb.common.time_units import NS_PER_SECOND

SCHEMA = "https://www.speedscope.app/file-format-schema.json"
LABEL_PROFILE_NAME = "profile_name"

_OTHER_UNITS = ("none", "bytes")
#: Larger numbers overflow int64 in every unit.
_MAX_NUMBER = 1e19

#: The format has no field for what a profile measures, so exporters such as austin2speedscope put it into the name. The
#: name "CPU profile" is not matched, because pyinstrument uses it for wall time.
_TIME_MEASURE = re.compile(r"(cpu|wall)(?:[ -]clock)?(?: time\b.*)?", re.IGNORECASE)
_BYTE_MEASURES = (
    (re.compile(r"\b(?:dealloc|free)", re.IGNORECASE), "freed_space"),
    (re.compile(r"\balloc", re.IGNORECASE), "alloc_space"),
    (re.compile(r"\b(?:in[ _-]?use|live\b|retained)", re.IGNORECASE), "inuse_space"),
)
#: What a profile without a unit counts: pattern of its name, profile name and sample type.
_COUNTS = (
    (r"deallocations?|deallocated|frees|freed", "memory", "freed_objects"),
    (r"in ?use|live (?:objects|bytes)|retained", "memory", "inuse_objects"),
    (r"allocations?|allocated|allocs?|objects?", "memory", "alloc_objects"),
    (r"exceptions?", "exceptions", "samples"),
    (r"contentions?", "block", "contentions"),
    (r"calls|call count|faults|misses|switches", "events", "events"),
)
#: A path or URL in a name, and any command line arguments after it. These say nothing about what is counted.
_FROM_PATH = re.compile(r"\S*[./].*")
_OF_TIME = re.compile(r"\b(?:cpu|wall|time)\b|^samples?$", re.IGNORECASE)
_GIVE_TYPE = "give the type, such as type=cpu or type=alloc_objects for an upload, or name=shop.cpu for /ingest."
_AMBIGUOUS_NOTE = (
    f"A profile of this file has no unit, and its values were taken as time samples. If they are not, {_GIVE_TYPE}"
)
_THREAD = re.compile(r"(?:process|thread)\b", re.IGNORECASE)

Number = int | float


class _Frame(msgspec.Struct):
    name: str = ""
    file: str | None = None
    line: Number | None = None


class _Event(msgspec.Struct):
    type: str
    frame: int
    at: Number


class _Profile(msgspec.Struct):
    type: str
    unit: str = "none"
    name: str = ""
    end: Number = msgspec.field(default=0, name="endValue")
    samples: list[tuple[int, ...]] = []
    weights: list[Number] = []
    events: list[_Event] = []


class _Shared(msgspec.Struct):
    frames: list[_Frame] = []


class _File(msgspec.Struct):
    schema: str = msgspec.field(name="$schema")
    profiles: list[_Profile]
    shared: _Shared = msgspec.field(default_factory=_Shared)


@dataclass(frozen=True, slots=True)
class _Part:
    """The merged data of all profiles in a speedscope file that have the same name and unit."""

    meaning: Meaning
    tree: StackTree
    frames: list[int]  #: the tree's frame index for each frame of the file


def convert_speedscope(
    data: bytes, app: str, sample_rate: int, from_ns: int, limits: Limits, *, may_guess: bool = True
) -> list[ConvertedProfile]:
    """Convert an ``/ingest`` body to one profile per name and unit. A name becomes the ``profile_name`` label.

    Time values are converted to nanoseconds exactly; other values are treated as in folded stacks. If there are several
    profiles, each profile's unit determines its type, and the suffix of the application name is ignored.
    """
    file = _read(data)
    several = len(file.profiles) > 1

    def meaning(unit: str) -> Meaning:
        return _meaning(unit, app, sample_rate, several=several)

    return _convert(
        file, meaning, from_ns, limits, is_type_given=True, is_type_default="." not in app, may_guess=may_guess
    )


def convert_speedscope_file(
    data: bytes, hints: ImportHints, limits: Limits, tracks: Tracks | None = None
) -> list[ConvertedProfile]:
    """Convert an imported file.

    Each profile's type is derived from its name, from the user's hints or from its unit.
    """

    def meaning(unit: str) -> Meaning:
        if unit == "bytes":
            return ImportHints(hints.kind).meaning_of_counts("bytes")
        return hints.meaning_of_times("wall") if _check_unit(unit) in UNIT_NS else hints.meaning_of_counts()

    file = _read(data)
    from_ns, has_kind = hints.timestamp_ns(), bool(hints.kind)
    may_guess = not hints.is_stored or bool(hints.sample_rate)
    return _convert(
        file,
        meaning,
        from_ns,
        limits,
        tracks,
        is_type_given=has_kind,
        is_type_default=not has_kind,
        may_guess=may_guess,
    )


def _read(data: bytes) -> _File:
    file = decode_json(data, _File)
    if file.schema != SCHEMA:
        raise malformed(f"the file has the schema {file.schema[:100]!r}, not the speedscope schema")
    return file


def _convert(
    file: _File,
    meaning_of_unit: Callable[[str], Meaning],
    from_ns: int,
    limits: Limits,
    tracks: Tracks | None = None,
    *,
    is_type_given: bool,
    is_type_default: bool,
    may_guess: bool,
) -> list[ConvertedProfile]:
    """Return the profiles of a file.

    If the profile names indicate different measurements, such as CPU time and wall time, each profile's type is taken
    from its name. Any type that the client specified is then ignored. ``/ingest`` always gives a type, but
    a default type never turns a count into time. Unless ``may_guess``, a profile is left out if neither its unit,
    its name nor the client says what it measures.
    """
    follows_names = not is_type_given or len({_measure(profile) for profile in file.profiles}) > 1
    follows_counts = is_type_default or len({_count(profile) for profile in file.profiles}) > 1
    is_ambiguous = False
    left_out: list[str] = []
    parts: dict[tuple[str, str], _Part] = {}
    for profile in file.profiles:
        key = (profile.name, profile.unit)
        part = parts.get(key)
        if part is None:
            meaning = meaning_of_unit(profile.unit)
            if follows_names and (measure := _measure(profile)):
                meaning = _measuring(meaning, measure)
            elif profile.unit == "none" and meaning.metric_name in (CPU.metric_name, WALL.metric_name):
                count = _count(profile)
                if count and follows_counts:
                    meaning = Meaning(meaning.service, count.metric_name, count.sample_type, SampleType("", ""), 0, 1)
                elif is_type_default and not may_guess and not _is_time(profile):
                    left_out.append(profile.name)
                    continue
                elif count or (is_type_default and not _is_time(profile)):
                    is_ambiguous = True
            part = parts[key] = _part(meaning, file.shared.frames, limits)
        track = None
        if tracks is not None and profile.unit in UNIT_NS:
            track = tracks.track(profile.name, part.tree, ROOT)
            tracks.has_pauses &= profile.type == "evented"
        if profile.type == "evented":
            _read_events(profile, part, track)
        elif profile.type == "sampled":
            _read_samples(profile, part, track)
        else:
            raise malformed(
                f"the profile {profile.name[:100]!r} has an unknown type: it is neither evented nor sampled"
            )
    notes = _notes(parts) + ((_AMBIGUOUS_NOTE,) if is_ambiguous else ())
    if left_out:
        reason = f"The profile {left_out[0][:100]!a} has no unit, so it was not stored. To store it, {_GIVE_TYPE}"
        if not parts:
            raise ConversionError(Rejection(Reason.BAD_REQUEST, reason))
        notes += (reason,)
    return [replace(_build_profile(key[0], part, from_ns), notes=notes) for key, part in parts.items()]


def _measure(profile: _Profile) -> str:
    """Return the sample type that a profile's name indicates, or an empty string if the name indicates no
    sample type.
    """
    if profile.unit == "bytes":
        return next((measure for pattern, measure in _BYTE_MEASURES if pattern.search(profile.name)), "")
    found = _TIME_MEASURE.fullmatch(profile.name) if profile.unit in UNIT_NS else None
    return found[1].lower() if found else ""


def _is_time(profile: _Profile) -> bool:
    """Return whether the name of a profile indicates time samples."""
    return bool(_THREAD.match(profile.name) or _OF_TIME.search(profile.name.replace("_", " ")))


def _count(profile: _Profile) -> ValueKind | None:
    """Infer the sample type of a profile without a unit from its name, unless that is time or unknown."""
    if profile.unit != "none" or _is_time(profile):
        return None
    words = re.sub("[_-]", " ", _FROM_PATH.sub("", profile.name[:100].lower()))
    for pattern, metric_name, counted in _COUNTS:
        if re.search(rf"\b(?:{pattern})\b", words):
            if metric_name == "memory" and re.search(r"\b(?:bytes|space|size)\b", words):
                return ValueKind(metric_name, SampleType(counted.replace("objects", "space"), "bytes"))
            return ValueKind(metric_name, SampleType(counted, "count"))
    return None


def _measuring(meaning: Meaning, measure: str) -> Meaning:
    if measure in ("cpu", "wall"):
        return replace(time_meaning_of(f".{measure}", meaning.period), service=meaning.service)
    return replace(meaning_of(".bytes", 0), service=meaning.service, sample_type=SampleType(measure, "bytes"))


def _notes(parts: dict[tuple[str, str], _Part]) -> tuple[str, ...]:
    """Return a warning if differently named profiles have the same type, because queries would add them up.

    Thread names, and names that differ only in their digits, do not cause a warning.
    """
    names: dict[SampleType, set[str]] = {}
    for (name, _), part in parts.items():
        if not _THREAD.match(name):
            names.setdefault(part.meaning.sample_type, set()).add(re.sub(r"[0-9]+", "", name))
    if all(len(distinct) == 1 for distinct in names.values()):
        return ()
    return (
        "Several profiles of this file have the same type, so queries add them up. If they measure different things, "
        f"select one with the label {LABEL_PROFILE_NAME}.",
    )


def _check_unit(unit: str) -> str:
    if unit not in UNIT_NS and unit not in _OTHER_UNITS:
        raise malformed(f"the unit {unit[:100]!r} is not a speedscope unit")
    return unit


def _meaning(unit: str, app: str, sample_rate: int, *, several: bool) -> Meaning:
    if several and _check_unit(unit) != "none":
        app = f"{app}.{unit}"
    if _check_unit(unit) in UNIT_NS:
        period_ns = UNIT_NS[unit] if sample_rate in (0, DEFAULT_SAMPLE_RATE) else NS_PER_SECOND // sample_rate
        return time_meaning_of(app, period_ns)
    return meaning_of(app, sample_rate)


def _part(meaning: Meaning, frames: list[_Frame], limits: Limits) -> _Part:
    tree = StackTree((meaning.sample_type,), limits)
    indexes = [tree.frame(frame.name, frame.file or "", _line(frame.line)) for frame in frames]
    return _Part(meaning, tree, indexes)


def _build_profile(name: str, part: _Part, from_ns: int) -> ConvertedProfile:
    meaning = part.meaning
    labels = [(LABEL_NAME, meaning.metric_name)]
    if meaning.service:
        labels.append((LABEL_SERVICE_NAME, meaning.service))
    if name:
        labels.append((LABEL_PROFILE_NAME, name))
    return ConvertedProfile(tuple(labels), part.tree.pprof(meaning.period_type, meaning.period, from_ns))


def _read_samples(profile: _Profile, part: _Part, track: Track | None) -> None:
    """Add each sample's weight to its stack. The file lists frames root first."""
    if len(profile.samples) != len(profile.weights):
        raise malformed(f"there are {len(profile.samples)} samples but {len(profile.weights)} weights")
    unit_ns = _scale(profile.unit, part.meaning)
    # Most samples repeat a stack.
    nodes: dict[tuple[int, ...], int] = {}
    frame_of = cache(partial(_frame, part))
    node_of = part.tree.stack if track is None else partial(part.tree.descend, ROOT)
    elapsed = 0
    for stack, weight in zip(profile.samples, profile.weights, strict=True):
        if (node := nodes.get(stack)) is None:
            node = nodes[stack] = node_of(map(frame_of, stack))
        value = _whole(weight, unit_ns) * part.meaning.factor
        if value:
            part.tree.add(node, value)
        if track is not None:
            track.add(node, elapsed, elapsed + value)
            elapsed += value


def _read_events(profile: _Profile, part: _Part, track: Track | None) -> None:
    """Add the time between consecutive events to the stack of currently open frames.

    Timestamps are rounded before they are subtracted, so that sums stay exact.
    """
    unit_ns = _scale(profile.unit, part.meaning)
    # (node, frame) pairs. The frame is needed because frames beyond the depth limit share one node.
    stack: list[tuple[int, int]] = []
    timestamps = [_whole(event.at, unit_ns) for event in profile.events]
    timestamps.append(max(_whole(profile.end, unit_ns), timestamps[-1] if timestamps else 0))
    for event, (at, following) in zip(profile.events, pairwise(timestamps), strict=True):
        node = stack[-1][0] if stack else ROOT
        if event.type == "O":
            stack.append((part.tree.child(node, _frame(part, event.frame)), event.frame))
        elif event.type != "C":
            raise malformed(f"an event has the type {event.type[:20]!r}, not O or C (open or close)")
        elif not stack or stack[-1][1] != event.frame:
            raise malformed(f"an event closes the frame {event.frame}, which is not the one that was opened last")
        else:
            stack.pop()
        if following < at:
            raise malformed("the events are not in chronological order")
        if stack and following > at:
            part.tree.add(stack[-1][0], (following - at) * part.meaning.factor)
            if track is not None:
                track.add(stack[-1][0], at, following)


def _scale(unit: str, meaning: Meaning) -> int:
    """Return the factor that is applied to the file's numbers before rounding."""
    return UNIT_NS.get(unit, 1) if meaning.sample_type.unit == "nanoseconds" else 1


def _frame(part: _Part, index: int) -> int:
    if not 0 <= index < len(part.frames):
        raise malformed(f"frame index {index} is out of range: the file has {len(part.frames)} frames")
    return part.frames[index]


def _line(line: Number | None) -> int:
    return int(line) if line is not None and abs(line) < _MAX_NUMBER else 0


def _whole(number: Number, scale: int) -> int:
    if abs(number) > _MAX_NUMBER:
        raise malformed(f"the number {number} is out of range")
    return number * scale if isinstance(number, int) else round(number * scale)
