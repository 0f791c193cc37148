"""Stores the uploads of a drill in one small file per tenant."""

from __future__ import annotations

import gzip
import lzma
import re
from collections.abc import Iterable, Iterator
from functools import cache
from pathlib import Path
from typing import NamedTuple

import msgspec

from phlareweb.common.proto import profile_pb2, push_pb2

RECORDINGS = Path(__file__).parents[2] / "recordings" / "drill"
#: Large profiles that no check for incidents reads.
_OMITTED = frozenset({"call_samples", "exceptions", "lock_hold", "memory_limit", "mutex", "packages"})
#: A recording does not depend on the folders in which it was made.
_FOLDERS = (
    (r"^/.*/drill-[^/]+/\w+/", "/srv/shop/"),
    (r"^/.*/site-packages/|^/.*/(?=phlareweb/agent/)", "/srv/venv/lib/python3/site-packages/"),
)


class RecordedProfile(NamedTuple):
    received_ms: int
    labels: tuple[tuple[str, str], ...]
    pprof: bytes  #: uncompressed, so that the file's compression finds what profiles have in common


class Recording(NamedTuple):
    start_ms: int  #: of the first request
    profiles: list[RecordedProfile]


def profiles_of(push: bytes, received_ms: int) -> Iterator[RecordedProfile]:
    """Yield the profiles of a push request that a replay needs."""
    for series in push_pb2.PushRequest.FromString(_inflated(push)).series:
        labels = {label.name: label.value for label in series.labels} | {"host": "drill"}
        for sample in series.samples if labels["__name__"] not in _OMITTED else ():
            profile = profile_pb2.Profile.FromString(_inflated(sample.raw_profile))
            if labels["__name__"] == "memory" and "inuse_resident_space" not in profile.string_table:
                continue
            profile.string_table[:] = list(map(_relocated, profile.string_table))
            yield RecordedProfile(received_ms, tuple(sorted(labels.items())), profile.SerializeToString())


def save(tenant: str, start_ms: int, profiles: Iterable[RecordedProfile]) -> None:
    RECORDINGS.mkdir(exist_ok=True)
    by_series = sorted(profiles, key=lambda profile: profile.labels)
    (RECORDINGS / f"{tenant}.msgpack.xz").write_bytes(lzma.compress(msgspec.msgpack.encode((start_ms, by_series))))


def load(tenant: str) -> Recording:
    """Return a tenant's recording, with the profiles in the order of their arrival."""
    content = lzma.decompress((RECORDINGS / f"{tenant}.msgpack.xz").read_bytes())
    start_ms, profiles = msgspec.msgpack.decode(content, type=Recording)
    return Recording(start_ms, sorted(profiles))


@cache
def _relocated(text: str) -> str:
    for pattern, folder in _FOLDERS:
        text = re.sub(pattern, folder, text)
    return text


def _inflated(content: bytes) -> bytes:
    return gzip.decompress(content) if content.startswith(b"\x1f\x8b") else content
