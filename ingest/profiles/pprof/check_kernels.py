"""The kernel that validates a decoded profile.

It checks one rule at a time in a fixed order (see :mod:`ingest.profiles.validate`), so that a profile with several
errors is always rejected with the same error.
"""

import numpy as np

from ingest.jit.decorators import checked_kernel
from ingest.profiles.stacks.columns import I64, U8

#: Status codes. On error, ``report[0]`` is the index of the invalid record and ``report[1]`` the offending number.
(
    OK,
    SAMPLE_LABELS,
    ZERO_LOCATION_ID,
    ZERO_FUNCTION_ID,
    VALUE_COUNT,
    FIRST_STRING,
    TYPE_STRING,
    LABEL_STRING,
    MAPPING_STRING,
    FUNCTION_STRING,
) = range(10)

#: Indices into the report.
INDEX, NUMBER, TRUNCATED_STRINGS = range(3)


@checked_kernel
def truncate_strings(raw: U8, strings: I64, limit: int) -> int:
    """Shorten long strings to at most ``limit`` bytes, and return the number of shortened strings.

    The beginning of a string is removed. The cut is made at a character boundary.
    """
    cut = 0
    for index in range(len(strings)):
        excess = strings[index, 1] - limit
        if excess > 0:
            start = strings[index, 0] + excess
            end = strings[index, 0] + strings[index, 1]
            for _ in range(3):  # a character has at most three continuation bytes
                if start < end and raw[start] & 0xC0 == 0x80:
                    start += 1
            strings[index, 0] = start
            strings[index, 1] = end - start
            cut += 1
    return cut


@checked_kernel
def _first_zero_id(records: I64) -> int:
    """Return the index of the first record with id 0, or -1."""
    for index in range(len(records)):
        if records[index, 0] == 0:
            return index
    return -1


@checked_kernel
def _ids_by_position(functions: I64, locations: I64, location_count: int) -> None:
    """If all function ids are 0, give each function the id of the location at the same index.

    Early .NET profilers sent function ids of 0 and numbered functions like locations.
    """
    if len(functions) != location_count:
        return
    for index in range(location_count):
        if functions[index, 0] != 0:
            return
    for index in range(location_count):
        functions[index, 0] = locations[index, 0]


@checked_kernel
def _first_string_out_of_range(records: I64, first: int, last: int, string_count: int, report: I64) -> bool:
    """Return whether a record has an out-of-range string index in columns ``first`` to ``last``.

    The first such record and its string index are written to ``report``.
    """
    for index in range(len(records)):
        for column in range(first, last + 1):
            if records[index, column] < 0 or records[index, column] >= string_count:
                report[INDEX] = index
                report[NUMBER] = records[index, column]
                return True
    return False


@checked_kernel
def check_records(
    raw: U8,
    types: I64,
    samples: I64,
    labels: I64,
    mappings: I64,
    locations: I64,
    functions: I64,
    strings: I64,
    max_sample_labels: int,
    max_string_bytes: int,
    report: I64,
) -> int:
    """Return the status of the first violated rule, or OK. Shapes are as in :mod:`ingest.profiles.pprof.wire_kernels`.

    Truncates long strings and repairs the function ids of early .NET profilers in place. ``report``: int64[3].
    """
    for index in range(len(samples) - 1):
        report[INDEX] = index
        report[NUMBER] = samples[index + 1, 2] - samples[index, 2]
        if report[NUMBER] > max_sample_labels:
            return SAMPLE_LABELS
    report[TRUNCATED_STRINGS] = truncate_strings(raw, strings, max_string_bytes)
    report[NUMBER] = 0
    location_count = len(locations) - 1
    report[INDEX] = _first_zero_id(locations[:location_count])
    if report[INDEX] >= 0:
        return ZERO_LOCATION_ID
    _ids_by_position(functions, locations, location_count)
    report[INDEX] = _first_zero_id(functions)
    if report[INDEX] >= 0:
        return ZERO_FUNCTION_ID
    for index in range(len(samples) - 1):
        report[INDEX] = index
        report[NUMBER] = samples[index + 1, 1] - samples[index, 1]
        if report[NUMBER] != len(types):
            return VALUE_COUNT
    if len(strings) == 0 or strings[0, 1] != 0:
        return FIRST_STRING
    if _first_string_out_of_range(types, 0, 1, len(strings), report):
        return TYPE_STRING
    if _first_string_out_of_range(labels, 0, 1, len(strings), report):
        return LABEL_STRING
    if _first_string_out_of_range(mappings, 4, 5, len(strings), report):
        return MAPPING_STRING
    if _first_string_out_of_range(functions, 1, 3, len(strings), report):
        return FUNCTION_STRING
    return OK


def warm_up() -> None:
    """Compile the kernel for the dtypes used in production."""
    raw = np.frombuffer(b"\x0a\x00", np.uint8)
    table = np.zeros((1, 7), np.int64)
    truncate_strings(raw, table, 1)
    check_records(raw, table, table, table, table, table, table, table, 1, 1, np.zeros(3, np.int64))
