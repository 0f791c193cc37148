"""Writes days of counters as compacted blocks, with the same samples for phlareweb and for Prometheus.

Loading them by remote write would take either server many minutes. Every day repeats the values of the first, so
counters reset at midnight. The format of Prometheus' blocks is described in ``tsdb/docs/format`` in its repository.
"""

from __future__ import annotations

import json
import struct
from collections import defaultdict
from collections.abc import Sequence
from itertools import accumulate, pairwise
from pathlib import Path

import numba
import numpy as np
from ulid import ULID

from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.storage.block.meta import COMPACTED, metrics_folder
from ingest.storage.block.writer import BlockIdentity
from ingest.storage.metrics.block import write_samples
from ingest.storage.metrics.samples import Samples, identity_of
from tests.support.promql.tsdb import crc32c
from tests.support.writing.remote_write import varint

Labels = tuple[tuple[str, str], ...]

DAY_MS = 86_400_000
SCRAPE_MS = 60_000
#: Offset from the full minute, so that no sample is at the edge of a range, where Prometheus releases differ.
_OFFSET_MS = 7_000
#: Series with distinct values. There are more than fit in a row group, which would compress repeated ones.
_KINDS = 499
_CHUNK_SAMPLES = 120
_TIMES_MS = np.arange(_OFFSET_MS, DAY_MS, SCRAPE_MS)
_XOR = b"\x01"


def counters() -> np.ndarray:
    """Return the values of a day, by kind of series."""
    rates = 60.0 * (1 + np.arange(_KINDS) % 50)[:, None]
    steps = np.random.default_rng(7).poisson(rates, (_KINDS, len(_TIMES_MS)))
    return (1000 * rates + np.cumsum(steps, axis=1)).astype(np.float64)


def write_own(bucket: Path, series: Sequence[Labels], days_ms: Sequence[int]) -> None:
    """Write a block for each day into the folder of a bucket."""
    folder = bucket / metrics_folder(DEFAULT_TENANT)
    folder.mkdir(parents=True, exist_ok=True)
    values = counters()[np.arange(len(series)) % _KINDS].ravel()
    offsets, identities = np.arange(len(series) + 1) * len(_TIMES_MS), [identity_of(one) for one in series]
    for day_ms in days_ms:
        identity = BlockIdentity(str(ULID()), DEFAULT_TENANT, COMPACTED, (day_ms + DAY_MS) * 10**6, level=3)
        write_samples(Samples(identities, offsets, np.tile(day_ms + _TIMES_MS, len(series)), values), identity, folder)


def write_tsdb(data: Path, series: Sequence[Labels], days_ms: Sequence[int]) -> None:
    """Write a block for each day into the data folder of a Prometheus."""
    tails = [[_xor(chunk) for chunk in day.reshape(-1, _CHUNK_SAMPLES)] for day in counters()]
    order = sorted(range(len(series)), key=series.__getitem__)
    for day_ms in days_ms:
        firsts = (day_ms + _TIMES_MS[::_CHUNK_SAMPLES]).tolist()
        heads = [struct.pack(">H", _CHUNK_SAMPLES) + varint(2 * first) for first in firsts]
        chunks = [
            [varint(len(head + tail)) + _checked(_XOR + head + tail) for head, tail in zip(heads, kind, strict=True)]
            for kind in tails
        ]
        name, written = str(ULID()), [chunks[number % _KINDS] for number in order]
        (data / name / "chunks").mkdir(parents=True)
        (data / name / "chunks/000001").write_bytes(b"\x85\xbd\x40\xdd\x01\0\0\0" + b"".join(map(b"".join, written)))
        (data / name / "index").write_bytes(_index([series[number] for number in order], written, firsts))
        meta = {"ulid": name, "minTime": day_ms, "maxTime": day_ms + DAY_MS, "version": 1}
        (data / name / "meta.json").write_text(json.dumps({**meta, "compaction": {"level": 3, "sources": [name]}}))


def _xor(values: np.ndarray) -> bytes:
    """Return the part of an XOR chunk that follows its first timestamp. Samples are one scrape interval apart."""
    bits = values.view(np.uint64).tolist()
    text = [f"{bits[0]:064b}", *(f"{byte:08b}" for byte in varint(SCRAPE_MS))]
    window = None
    for number, (before, now) in enumerate(pairwise(bits)):
        if number:
            text.append("0")  # the timestamp's delta of deltas is 0
        changed = f"{before ^ now:064b}"
        first, end = min(31, changed.find("1")), changed.rfind("1") + 1
        if before == now:
            text.append("0")
        elif window and window[0] <= first and end <= window[1]:
            text += ["10", changed[window[0] : window[1]]]
        else:
            window = first, end
            text += ["11", f"{first:05b}", f"{(end - first) % 64:06b}", changed[first:end]]
    whole = "".join(text)
    whole += "0" * (-len(whole) % 8)
    return int(whole, 2).to_bytes(len(whole) // 8)


def _index(series: Sequence[Labels], chunks: Sequence[Sequence[bytes]], firsts_ms: Sequence[int]) -> bytes:
    symbols = {text: at for at, text in enumerate(sorted({text for one in series for pair in one for text in pair}))}
    file = bytearray(b"\xba\xaa\xd7\x00\x02")
    starts = [len(file)]
    file += _section(len(symbols), b"".join(map(_text, symbols)))
    starts.append(len(file))
    length = varint((_CHUNK_SAMPLES - 1) * SCRAPE_MS)
    postings, place = defaultdict(list), 8
    for labels, own in zip(series, chunks, strict=True):
        file += bytes(-len(file) % 16)
        for pair in (("", ""), *labels):
            postings[pair].append(len(file) // 16)
        entry = [varint(len(labels)), *(varint(symbols[text]) for pair in labels for text in pair), varint(len(own))]
        entry += [varint(2 * firsts_ms[0]), length, varint(place)]
        entry += [varint(SCRAPE_MS) + length + varint(2 * len(before)) for before in own[:-1]]
        place += sum(map(len, own))
        file += varint(sum(map(len, entry))) + _checked(b"".join(entry))
    file += bytes(-len(file) % 4)
    starts += [len(file), len(file)]  # label indexes, which are never read
    file += _section(0, b"")
    starts.append(len(file))
    pairs = sorted(postings)
    lists = [_section(len(postings[pair]), np.array(postings[pair], ">u4").tobytes()) for pair in pairs]
    places = accumulate(map(len, lists), initial=len(file))
    file += b"".join(lists)
    starts.append(len(file))
    table = [
        b"\x02" + _text(name) + _text(value) + varint(at) for (name, value), at in zip(pairs, places, strict=False)
    ]
    return bytes(file + _section(len(pairs), b"".join(table)) + _checked(struct.pack(">6Q", *starts)))


def _text(text: str) -> bytes:
    return varint(len(text)) + text.encode("ascii")


def _section(count: int, content: bytes) -> bytes:
    return struct.pack(">I", 4 + len(content)) + _checked(struct.pack(">I", count) + content)


def _checked(data: bytes) -> bytes:
    return data + struct.pack(">I", _crc32c(np.frombuffer(data, np.uint8)))


_crc32c = numba.njit(crc32c)
