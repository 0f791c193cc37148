"""Writes the files that users ask for.

The invariant: a file replaces the old one only when it is complete, and only if that is empty or of the same format. So
a mistyped name never costs a program's source, or a baseline.
"""

from __future__ import annotations

import errno
import re
import zlib
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from phlareweb.host.file_replacement import replace_file

SAVED_RUN: Final = "saved run"
_HEAD_BYTES: Final = 4096
_GZIP_FORMAT: Final = 16 + zlib.MAX_WBITS


def _is_protobuf(head: bytes) -> bool:
    """Return whether a file begins with numbers and nested messages in the fields 1 to 15, and is not text."""
    position = 0
    while field := re.match(rb"(?s)(.)([\x80-\xff]{0,9}[\x00-\x7f])", head[position : position + 11]):
        if not 8 <= field[1][0] < 128 or field[1][0] & 7 not in (0, 2):
            return False
        size = sum((byte & 0x7F) << 7 * index for index, byte in enumerate(field[2]))
        position += field.end() + size * (field[1][0] & 7 == 2)
    return re.search(rb"[\x00-\x08]", head) is not None


def _begins_with(pattern: bytes) -> Callable[[bytes], object]:
    return lambda head: re.match(pattern, head)


#: By format: whether the beginning of a file, after gunzip, is of that format. Users write HTML and Markdown too, so
#: those must look like ours.
_RECOGNIZERS: Final[Mapping[str, Callable[[bytes], object]]] = {
    SAVED_RUN: _begins_with(rb'\{"format":"phlareweb run"'),
    "pprof": _is_protobuf,
    "otlp": _is_protobuf,
    "html": _begins_with(
        rb"""(?is)\s*<!doctype html>[^{]*content="default-src 'none'; [^"]*style-src 'unsafe-inline'"""
    ),
    "markdown": _begins_with(rb"# .+: .+\n\n.*\d\d:\d\d.* to "),
    "collapsed": _begins_with(rb"(?:.*[^=:\n] -?\d+\n)+.*\Z|[^\n]*;[^\n]*\Z"),
    "speedscope": _begins_with(rb'\{\s*"\$schema":\s*"https://www\.speedscope\.app/'),
    "svg": _begins_with(rb'<svg xmlns="http://www\.w3\.org/2000/svg" width='),
    "csv": _begins_with(rb"(?:\xef\xbb\xbf)?function,self,total,"),
    "parquet": _begins_with(rb"PAR1"),
    "dot": _begins_with(rb"digraph profile \{"),
    "tree": _begins_with(rb"\x00(?:[\x80-\xff]*[\x00-\x7f])[^\x00]"),
}


def check_replaceable(path: Path, format_name: str) -> None:
    """Raise OSError if writing a file of a format to ``path`` would destroy something else."""
    if not path.is_file():
        return
    with path.open("rb") as file:
        head = file.read(_HEAD_BYTES)
    with suppress(zlib.error):
        head = zlib.decompressobj(_GZIP_FORMAT).decompress(head, _HEAD_BYTES) or head
    if path.suffix == ".py" or (head and not _RECOGNIZERS[format_name](head)):
        raise FileExistsError(
            errno.EEXIST, f"the file exists, and is no {format_name} file of phlare. Delete it, or choose another name"
        )


def write_output(path: Path, content: bytes, format_name: str) -> None:
    """Write a file, or leave it as it was and raise OSError. A saved run has source text, so it is private."""
    check_replaceable(path, format_name)
    replace_file(path, content, is_private=format_name == SAVED_RUN)
