"""Encodes pprof profiles and push requests without the protobuf package, which the profiled program may not have.

One uploader encodes the profiles of all workers, so the C extension builds the tables where it is available.
"""

from __future__ import annotations

import zlib
from collections import defaultdict
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Mapping
from functools import cache, lru_cache
from itertools import chain, count, repeat
from operator import itemgetter
from typing import TypeVar

from phlareweb.agent.delivery.packages import APPLICATION_MAPPING, installed_package
from phlareweb.agent.delivery.profiles import Frame, LabelPairs, ProcessProfile, Samples, Stack, ValueType
from phlareweb.agent.delivery.text_filter import public_samples
from phlareweb.agent.extension import check_extension

_Key = TypeVar("_Key", bound=Hashable)
_Function = tuple[str, str, str]  #: name, system name, file
#: The id of each entry of a table, as a varint.
_Ids = dict[_Key, bytes]

_UINT64_MASK = (1 << 64) - 1
#: Level 6 takes almost twice as long, and saves 4 % of the size.
_GZIP_LEVEL = 2
_GZIP_FORMAT = 16 + zlib.MAX_WBITS
# Messages with a placeholder for each value.
_PAIR = b"\x08%b\x10%b"  #: a value type, a label or a line
_FUNCTION = b"\x08%b\x10%b\x18%b\x20%b"  #: id, name, system name, file
_LOCATION = b"\x08%b%b\x22%c%b"  #: id, mapping field, size of the line, line
_SAMPLE = b"\x0a%b%b\x12%b%b%b"  #: size and ids of the locations, size and values, label fields
_IN_FIRST_MAPPING = b"\x10\x01"


def encode_pprof(
    profile: ProcessProfile, system_names: Mapping[Frame, str] | None = None, packages: Collection[str] = ()
) -> bytes:
    """Return the gzipped ``perftools.profiles.Profile``. Equal profiles give equal bytes.

    The locations of the installed ``packages`` are marked as application code. Secrets are removed here, so that no
    producer of samples can forget it.
    """
    schema, is_own_file = profile.schema, _own_file_test(tuple(packages)) if packages else None
    tables = _fastest_table_encoder()(
        public_samples(profile.samples),
        schema.sample_types,
        schema.period_type,
        dict(system_names or {}),
        is_own_file,
        APPLICATION_MAPPING,
    )
    return zlib.compress(tables + _times(profile.start_ns, profile.end_ns, schema.period), _GZIP_LEVEL, _GZIP_FORMAT)


def encode_tables(
    samples: Samples,
    sample_types: tuple[ValueType, ...],
    period_type: ValueType,
    system_names: dict[Frame, str],
    is_own_file: Callable[[str], bool] | None,
    mapping: str,
    /,
) -> bytes:
    """Encode all fields of a profile except its times. The locations in own files get a mapping named ``mapping``."""
    stacks, label_sets = dict.fromkeys(map(itemgetter(0), samples)), dict.fromkeys(map(itemgetter(1), samples))
    locations: _Ids[Frame] = _new_table(first=1)
    functions: _Ids[_Function] = _new_table(first=1)
    strings: _Ids[str] = _new_table(first=1) | {"": b"\0"}
    location_ids = {stack: b"".join(map(locations.__getitem__, stack)) for stack in stacks}
    system_name_of = system_names.get
    function_ids = [functions[frame[0], system_name_of(frame, ""), frame[1]] for frame in locations]
    encoded_functions = _functions(functions, strings)
    own_files = {file for _, _, file in functions if is_own_file(file)} if is_own_file else set()
    pairs = dict.fromkeys(chain(sample_types, [period_type], *label_sets))
    encoded_pairs = {pair: _PAIR % (strings[pair[0]], strings[pair[1]]) for pair in pairs}

    parts = _fields(1, map(encoded_pairs.__getitem__, sample_types))
    parts += _fields(11, [encoded_pairs[period_type]])
    parts += _fields(2, _samples(samples, location_ids, label_sets, encoded_pairs))
    if own_files:
        # The flags say that functions, files and lines are known, so that no tool looks for a binary.
        parts += _fields(3, [b"\x08\x01\x28%b\x38\x01\x40\x01\x48\x01" % strings[mapping]])
    parts += _fields(4, _locations(locations, function_ids, own_files))
    parts += _fields(5, encoded_functions)
    return parts + _fields(6, map(_encoded, strings))


def encode_push_request(series: Iterable[tuple[Mapping[str, str], bytes]]) -> bytes:
    """Encode pprof profiles with their series labels as a ``push.v1.PushRequest``.

    Concatenated requests are a request too.
    """
    encoded = (b"".join(map(_label_field, labels.items())) + _field(2, _field(1, pprof)) for labels, pprof in series)
    return _fields(1, encoded)


@cache
def _fastest_table_encoder() -> Callable[..., bytes]:
    try:
        check_extension()
        from phlareweb.agent import _native
    except ImportError:
        return encode_tables
    return _native.encode_tables


@lru_cache(maxsize=16)
def _own_file_test(packages: tuple[str, ...]) -> Callable[[str], bool]:
    return lru_cache(maxsize=8192)(lambda file: installed_package(file) in packages)


@lru_cache(maxsize=4)  # most profiles of a process have the same times
def _times(start_ns: int, end_ns: int, period: int) -> bytes:
    return _integers(start_ns, end_ns - start_ns, first_field=9) + _integers(period, first_field=12)


def _new_table(first: int) -> _Ids[_Key]:
    """Return a table that numbers each key when it is first looked up."""
    return defaultdict(map(_small_varint, count(first)).__next__)


def _samples(
    samples: Samples,
    location_ids: Mapping[Stack, bytes],
    label_sets: Iterable[LabelPairs],
    encoded_pairs: Mapping[tuple[str, str], bytes],
) -> Iterator[bytes]:
    label_field = {pair: b"\x1a%c%b" % (len(encoded), encoded) for pair, encoded in encoded_pairs.items()}.__getitem__
    label_fields = {labels: b"".join(map(label_field, labels)) for labels in label_sets}
    for (stack, labels), values in samples.items():
        ids, packed = location_ids[stack], b"".join(map(_varint, values))
        yield _SAMPLE % (_small_varint(len(ids)), ids, _small_varint(len(packed)), packed, label_fields[labels])


def _locations(locations: _Ids[Frame], function_ids: Iterable[bytes], own_files: Collection[str]) -> list[bytes]:
    lines = map(_PAIR.__mod__, zip(function_ids, map(_small_varint, map(itemgetter(2), locations)), strict=True))
    return [
        _LOCATION % (location, _IN_FIRST_MAPPING if frame[1] in own_files else b"", len(line), line)
        for (frame, location), line in zip(locations.items(), lines, strict=True)
    ]


def _functions(functions: _Ids[_Function], strings: _Ids[str]) -> list[bytes]:
    return [
        _FUNCTION % (function, strings[name], strings[system_name], strings[file])
        for (name, system_name, file), function in functions.items()
    ]


@lru_cache(maxsize=4096)  # each upload of a process has the same labels
def _label_field(pair: tuple[str, str]) -> bytes:
    return _field(1, _field(1, _encoded(pair[0])) + _field(2, _encoded(pair[1])))


def _encoded(text: str) -> bytes:
    return text.encode("utf-8", "backslashreplace")  # a file name may contain surrogates


def _field(field: int, content: bytes) -> bytes:
    return b"%c%b%b" % (field << 3 | 2, _small_varint(len(content)), content)


def _fields(field: int, contents: Iterable[bytes]) -> bytes:
    """Encode each of ``contents`` as a length-delimited field."""
    contents = list(contents)
    sizes = map(_small_varint, map(len, contents))
    return b"".join(chain.from_iterable(zip(repeat(_small_varint(field << 3 | 2)), sizes, contents)))


def _integers(*values: int, first_field: int) -> bytes:
    """Encode consecutive integer fields."""
    return b"".join([_varint(field << 3) + _varint(value) for field, value in enumerate(values, first_field) if value])


def _varint(value: int) -> bytes:
    value &= _UINT64_MASK
    encoded = []
    while value > 0x7F:
        encoded.append(value & 0x7F | 0x80)
        value >>= 7
    encoded.append(value)
    return bytes(encoded)


#: For tags, sizes, ids and lines, which repeat. Sample values would evict them.
_small_varint = lru_cache(maxsize=8192)(_varint)
