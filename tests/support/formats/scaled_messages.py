"""Valid pushes in each protobuf format, in which any repeated field and any string can be scaled.

A schema is written as a tree. A field with a ``table`` is sent as a reference, and equal values are in the table once.
Strings are numbered by the innermost scaled list around them, so the items of that list differ, and what is outside it
is shared. A scaled string is the same everywhere.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import combinations

from tests.support.writing.remote_write import field, varint
from tests.support.writing.scripted_ingesters import NOW_NS

#: The small sizes. Their product is noticeable when both are scaled by ten.
_COUNT_BESIDE_LIST, _COUNT_BESIDE_STRING, _LENGTH = 30, 100, 5_000
#: The number of a field whose content is written without a tag, as in a packed list.
_SPLICED = 0


@dataclass(frozen=True)
class Field:
    """``value`` is a message, a string that can be scaled, constant bytes, a varint, or a function that returns the
    eight bytes of an item.
    """

    number: int
    value: Sequence[Field] | str | bytes | int | Callable[[int], bytes]
    repeated: str = ""  #: the name of the list; lists with the same name have the same length
    table: str = ""


@dataclass(frozen=True)
class Schema:
    fields: Sequence[Field]
    tables: Mapping[str, int]  #: the field number of each
    dictionary: int = 0  #: the number of the field that has the tables, unless the request has them itself
    tables_with_ids: Sequence[str] = ()  #: their rows have their number in field 1, and begin with 1


def dimensions(fields: Sequence[Field]) -> Iterator[tuple[str, bool]]:
    """Yield the name of everything that can be scaled, and whether it is a list."""
    for one in fields:
        if one.repeated:
            yield one.repeated, True
        if isinstance(one.value, str):
            yield one.value, False
        elif isinstance(one.value, list):
            yield from dimensions(one.value)


def size_pairs(schema: Schema) -> Iterator[tuple[dict[str, int], dict[str, int]]]:
    """Yield the small and the large sizes for each pair of dimensions that are not both strings."""
    for pair in combinations(dict(dimensions(schema.fields)).items(), 2):
        if lists := [name for name, is_list in pair if is_list]:
            count = _COUNT_BESIDE_LIST if len(lists) == 2 else _COUNT_BESIDE_STRING
            small = {name: count if is_list else _LENGTH for name, is_list in pair}
            yield small, {name: 10 * size for name, size in small.items()}


def encode(schema: Schema, sizes: Mapping[str, int]) -> bytes:
    rows: dict[str, dict[bytes, int]] = {table: {b"": 0} for table in schema.tables}

    def item(one: Field, index: int) -> bytes | int:
        match one.value:
            case list():
                content = b"".join(written(inner, index) for inner in one.value)
            case str():
                text = one.value.ljust(sizes[one.value], "x") if one.value in sizes else f"{one.value}{index}"
                content = text.encode()
            case bytes() | int():
                content = one.value
            case _:
                content = one.value(index)
        return rows[one.table].setdefault(content, len(rows[one.table])) if one.table else content

    def written(one: Field, outer_index: int) -> bytes:
        indexes = range(sizes[one.repeated]) if one.repeated in sizes else [outer_index]
        items = [item(one, index) for index in indexes]
        if one.number == _SPLICED:
            return b"".join(varint(part) if isinstance(part, int) else part for part in items)
        if isinstance(items[0], int):
            packed = b"".join(map(varint, items))
            return field(one.number, packed) if one.repeated else varint(one.number << 3) + packed
        if callable(one.value):
            return field(one.number, b"".join(items)) if one.repeated else varint(one.number << 3 | 1) + items[0]
        return b"".join(field(one.number, content) for content in items)

    message = b"".join(written(one, 0) for one in schema.fields)
    tables = b"".join(
        field(number, b"\x08" + varint(index) + row if table in schema.tables_with_ids else row)
        for table, number in schema.tables.items()
        for row, index in rows[table].items()
        if index or table not in schema.tables_with_ids
    )
    return message + (field(schema.dictionary, tables) if schema.dictionary else tables)


def _symbol(number: int, text: str | bytes, repeated: str = "") -> Field:
    return Field(number, text, repeated, table="strings")


def _now(index: int) -> bytes:
    return struct.pack("<q", NOW_NS + index * 10**6)


def _double(index: int) -> bytes:
    return struct.pack("<d", index)


def _count(_index: int) -> bytes:
    return struct.pack("<q", 1)


def _attributes(number: int, owner: str) -> Field:
    return Field(number, [Field(1, f"{owner}_key"), Field(2, [Field(1, f"{owner}_value")])], f"{owner}_attributes")


def _attribute_references(number: int, owner: str) -> Field:
    pair = [_symbol(1, f"{owner}_key"), Field(2, [Field(1, f"{owner}_value")])]
    return Field(number, pair, f"{owner}_attributes", "attributes")


def _pprof() -> Schema:
    function = Field(1, [_symbol(2, "function"), _symbol(4, "file")], table="functions")
    mapping = Field(2, [_symbol(5, "binary"), _symbol(6, "build_id")], table="mappings")
    location = Field(1, [mapping, Field(4, [function], "lines")], "frames", "locations")
    label = Field(3, [_symbol(1, "label"), _symbol(2, "label_value")], "labels")
    fields = [
        Field(1, [_symbol(1, "type"), _symbol(2, "unit")], "types"),
        Field(2, [location, Field(2, 1, "types"), label], "samples"),
        Field(9, NOW_NS),
        Field(11, [_symbol(1, b"cpu"), _symbol(2, b"nanoseconds")]),
        _symbol(13, "comment", "comments"),
    ]
    tables = {"mappings": 3, "locations": 4, "functions": 5}
    return Schema(fields, tables | {"strings": 6}, tables_with_ids=list(tables))


def _otlp_profiles() -> Schema:
    function = Field(1, [_symbol(1, "function"), _symbol(3, "file")], table="functions")
    mapping = Field(1, [_symbol(4, "binary"), _attribute_references(5, "mapping")], table="mappings")
    location = Field(1, [mapping, Field(3, [function], "lines")], "frames", "locations")
    service = Field(2, [_symbol(1, b"service.name"), Field(2, [Field(1, "service")])], table="attributes")
    sample = [Field(1, [location], table="stacks"), service, _attribute_references(2, "sample"), Field(4, 1, "values")]
    profile = [
        Field(1, [_symbol(1, "type"), _symbol(2, b"count")]),
        Field(2, sample, "samples"),
        Field(3, _now),
        _attribute_references(11, "profile"),
    ]
    scope = [Field(1, [_attributes(3, "scope")]), Field(2, profile, "profiles")]
    resource = [Field(1, [_attributes(1, "resource")]), Field(2, scope, "scopes")]
    tables = {"mappings": 1, "locations": 2, "functions": 3, "links": 4, "strings": 5, "attributes": 6, "stacks": 7}
    return Schema([Field(1, resource, "resources")], tables, dictionary=2)


def _otlp_metrics(kind: int, point: Sequence[Field]) -> Schema:
    data = Field(kind, [Field(1, [Field(3, _now), *point], "points"), Field(2, 2)])
    metric = Field(2, [Field(1, "metric"), Field(2, "description"), Field(3, "unit"), data], "metrics")
    service = Field(1, [Field(1, b"service.name"), Field(2, [Field(1, "service")])])
    resource = [Field(1, [service, _attributes(1, "resource")]), Field(2, [metric])]
    return Schema([Field(1, resource, "resources")], {})


def _remote_write_1() -> Schema:
    label = Field(1, [Field(1, "label"), Field(2, "label_value")], "labels")
    sample = [Field(1, _double), Field(2, NOW_NS // 10**6)]
    exemplar = Field(3, [replace(label, repeated="exemplar_labels")], "exemplars")
    series = [Field(1, [Field(1, b"__name__"), Field(2, "metric")]), label, Field(2, sample, "samples"), exemplar]
    return Schema([Field(1, series, "series"), Field(3, [Field(2, "metric"), Field(4, "help")], "metadata")], {})


def _remote_write_2() -> Schema:
    label = Field(_SPLICED, [_symbol(_SPLICED, "label"), _symbol(_SPLICED, "label_value")], "labels")
    labels = Field(1, [_symbol(_SPLICED, b"__name__"), _symbol(_SPLICED, "metric"), label])
    sample = Field(2, [Field(1, _double), Field(2, NOW_NS // 10**6)], "samples")
    exemplar = Field(4, [Field(1, [replace(label, repeated="exemplar_labels")])], "exemplars")
    metadata = Field(5, [Field(1, 2), _symbol(3, "help"), _symbol(4, "unit")])
    return Schema([Field(5, [labels, sample, exemplar, metadata], "series")], {"strings": 4})


SCHEMAS = {
    "pprof": _pprof(),
    "OTLP profiles": _otlp_profiles(),
    "OTLP gauges": _otlp_metrics(5, [_attributes(7, "point"), Field(5, [Field(5, "trace")], "exemplars")]),
    "OTLP histograms": _otlp_metrics(
        9, [_attributes(9, "point"), Field(6, _count, "buckets"), Field(7, _double, "buckets")]
    ),
    "OTLP summaries": _otlp_metrics(11, [_attributes(7, "point"), Field(6, [Field(1, _double)], "quantiles")]),
    "remote write 1": _remote_write_1(),
    "remote write 2": _remote_write_2(),
}
