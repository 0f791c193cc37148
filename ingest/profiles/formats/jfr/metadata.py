"""Parses the metadata event of a chunk, which declares its classes and their fields.

The event has class 0. It consists of its size (``int``); class, start, duration and metadata id (``long`` each); a
string count (``int``) and the strings; and the root element. An element is a name, an attribute count, a name and value
per attribute, a child count, and the children. All of these are ``int``; names and values are string indexes. The
hierarchy is ``root`` > ``metadata`` > ``class`` > ``field``. Other elements (annotations, settings, the region) are
skipped.
"""

import numpy as np

from ingest.profiles.formats.errors import malformed
from ingest.profiles.formats.jfr import metadata_kernels as kernels
from ingest.profiles.formats.jfr import number_kernels as number
from ingest.profiles.formats.jfr.damage import damaged
from ingest.profiles.formats.jfr.layouts import Field, JfrClass
from ingest.profiles.formats.jfr.texts import text_at
from ingest.profiles.stacks.columns import U8

_METADATA = 0

#: The JDK's own metadata event takes about 100 kB with compressed integers and 400 kB without.
MAX_METADATA_BYTES = 2 << 20
#: An id with more decimal digits might not fit in a ``long``.
_MAX_ID_DIGITS = 18

_MESSAGES = {
    kernels.CUT_OFF: "is cut off",
    kernels.UNKNOWN_STRING: "refers to a string that does not exist",
    kernels.TOO_DEEP: f"is nested more than {kernels.MAX_DEPTH} deep",
}


def read_metadata(data: bytes, raw: U8, position: int, end: int, plain: bool) -> dict[int, JfrClass]:
    """Parse the metadata event at ``position`` and return its classes by id. Raises ConversionError."""
    size, after = number.read_number(raw, position, end, plain, number.INT)
    if after < 0 or size <= after - position or size > end - position:
        raise damaged(number.BAD_EVENT_SIZE, position, "the metadata")
    if size > MAX_METADATA_BYTES:
        raise malformed(f"the metadata at byte {position} has {size} bytes, at most {MAX_METADATA_BYTES} are allowed")
    end = position + size
    type_id, after = number.read_number(raw, after, end, plain, number.LONG)
    for _ in range(3):
        if after >= 0:
            _, after = number.read_number(raw, after, end, plain, number.LONG)
    count = 0
    if after >= 0:
        count, after = number.read_number(raw, after, end, plain, number.INT)
    if after < 0 or type_id != _METADATA or not 0 <= count <= end - after:
        raise malformed(f"there is no metadata event at byte {position}")
    starts = np.empty(count, np.int64)
    after = number.find_strings(raw, after, end, plain, starts)
    if after < 0:
        raise damaged(-after, position, "the metadata")
    numbers = np.empty(end - after, np.int64)
    used, _ = number.read_numbers(raw, after, end, plain, numbers)
    texts = [text_at(data, start, plain) for start in starts.tolist()]
    index_of = {text: index for index, text in enumerate(texts)}
    names, keys = (
        np.array([index_of.get(text, -1) for text in wanted], np.int64) for wanted in (kernels.NAMES, kernels.KEYS)
    )
    rows = np.empty((used // 3 + 1, kernels.COLUMNS), np.int64)
    found = kernels.find_classes(numbers[:used], count, names, keys, rows)
    if found < 0:
        raise malformed(f"the metadata at byte {position} {_MESSAGES[found]}")
    return _classes(rows[:found].tolist(), [*texts, ""])


def _classes(rows: list[list[int]], texts: list[str]) -> dict[int, JfrClass]:
    """Build the classes from ``rows``, in which each class is followed by its fields.

    A missing attribute has the string index -1, so the last entry of ``texts`` must be its placeholder.
    """
    classes: dict[int, JfrClass] = {}
    fields: list[Field] = []
    for is_field, type_id, name, super_type, field_type, is_reference, dimension in rows:
        if is_field:
            array_depth = _number(texts[dimension]) if dimension >= 0 else 0
            fields.append(
                Field(texts[name], _number(texts[field_type]), texts[is_reference] == "true", array_depth > 0)
            )
        else:
            fields = []
            number_of_class = _number(texts[type_id])
            classes[number_of_class] = JfrClass(number_of_class, texts[name], texts[super_type], fields)
    return classes


def _number(text: str) -> int:
    """Parse a non-negative integer. Raises ConversionError."""
    if not text.isascii() or not text.isdigit() or len(text) > _MAX_ID_DIGITS:
        raise malformed(f"the metadata has {text[:40]!r} where a number is expected")
    return int(text)
