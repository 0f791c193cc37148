"""Converts the ``endpoint_counts`` of a Datadog upload to a ``calls`` profile."""

from collections.abc import Mapping

import numpy as np

from ingest.profiles.calls import LABEL_ENDPOINT
from ingest.profiles.pprof.message import (
    FunctionColumns,
    LocationColumns,
    PprofMessage,
    SampleColumns,
    StringTable,
    encode_message,
)
from ingest.profiles.stacks.columns import SampleType
from phlareweb.common.profiles.call_types import CALLS


def calls_profile(counts: Mapping[str, int], time_ns: int, duration_ns: int) -> bytes:
    """Return a pprof message with one sample per endpoint. The endpoint's name is both the sample's only frame and its
    label.
    """
    strings = ["", LABEL_ENDPOINT, *counts]
    rows, offsets = np.arange(len(counts), dtype=np.uint32), np.arange(len(counts) + 1, dtype=np.int64)
    names, zeros = rows + np.uint32(2), np.zeros(len(counts), np.uint32)
    return encode_message(
        PprofMessage(
            sample_types=(SampleType(CALLS.sample_type, CALLS.sample_unit),),
            period_type=SampleType("", ""),
            period=0,
            time_ns=time_ns,
            duration_ns=duration_ns,
            strings=StringTable.of(strings),
            functions=FunctionColumns(names, names, zeros, zeros.astype(np.int64)),
            locations=LocationColumns(zeros, zeros.astype(np.uint64), offsets, rows, zeros.astype(np.int64)),
            samples=SampleColumns(
                offsets, rows, np.array([[*counts.values()]], np.int64), offsets, zeros + np.uint32(1), names
            ),
        )
    )
