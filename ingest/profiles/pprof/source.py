"""Stores a program's source repository in the mappings of its profiles.

Pyroscope's source view reads the repository from the build id of a mapping. If a series has any of the labels
``service_repository``, ``service_git_ref`` and ``service_root_path``, each build id is replaced with a JSON object with
the keys ``repository``, ``git_ref``, ``build_id`` and ``root_path``. The labels are not removed.
"""

import json
from dataclasses import replace

import numpy as np

from ingest.profiles.pprof.decode import DecodedProfile
from ingest.profiles.pprof.digest_kernels import digest_strings
from ingest.profiles.stacks.columns import U64, Labels

_REPOSITORY, _GIT_REF, _ROOT_PATH = "service_repository", "service_git_ref", "service_root_path"
_BUILD_ID_COLUMN = 5

#: Profiles with more distinct build ids are left unchanged. A program maps a few hundred files at most.
MAX_BUILD_IDS = 1024


def with_source(decoded: DecodedProfile, string_digests: U64, series_labels: Labels) -> tuple[DecodedProfile, U64]:
    """Add the source repository to the build ids of a validated profile. Return the profile and its string digests."""
    source = _source_of(series_labels)
    if not source or not len(decoded.mappings):
        return decoded, string_digests
    build_ids, inverse = np.unique(decoded.mappings[:, _BUILD_ID_COLUMN], return_inverse=True)
    if len(build_ids) > MAX_BUILD_IDS:
        return decoded, string_digests
    documents = [_document(source, decoded.string(index)) for index in build_ids.tolist()]
    sizes = np.array([len(document) for document in documents], np.int64)
    raw = np.concatenate((decoded.raw, np.frombuffer(b"".join(documents), np.uint8)))
    raw.flags.writeable = False
    rows = np.column_stack((len(decoded.raw) + np.cumsum(sizes) - sizes, sizes))
    decoded.mappings[:, _BUILD_ID_COLUMN] = len(decoded.strings) + inverse
    digests = np.empty((len(rows), 2), np.uint64)
    digest_strings(raw, rows, digests)
    updated = replace(decoded, raw=raw, strings=np.concatenate((decoded.strings, rows)))
    return updated, np.concatenate((string_digests, digests))


def around_build_id(series_labels: Labels) -> tuple[bytes, bytes]:
    """Return the JSON text that goes before a build id and the text that goes after it.

    Both are empty if the series has no source repository labels.
    """
    source = _source_of(series_labels)
    # Quotes inside JSON strings are escaped, so only the key itself can match.
    before, key, after = _document(source, "").partition(b'"build_id":"')
    return (before + key, after) if source else (b"", b"")


def _source_of(series_labels: Labels) -> dict[str, str]:
    return {name: value for name, value in series_labels if name in (_REPOSITORY, _GIT_REF, _ROOT_PATH)}


def _document(source: dict[str, str], build_id: str) -> bytes:
    fields = {
        "repository": source.get(_REPOSITORY, ""),
        "git_ref": source.get(_GIT_REF, ""),
        "build_id": build_id,
        "root_path": source.get(_ROOT_PATH, ""),
    }
    return json.dumps(fields, ensure_ascii=False, separators=(",", ":")).encode()
