"""The subprocess that parses debug information. See :mod:`ingest.adapters.files.reader_loop`.

Parsing is isolated because binaries are untrusted input and the libraries that parse them are native code.
"""

import re
import sys
from typing import Any, Final

import msgspec

from ingest.adapters.files.reader_loop import serve_calls
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.addresses import NativeFrame
from phlareweb.common.profiles.elf import Segment, read_elf_head

#: Rust's legacy (C++-style) mangling appends a hash to each name and escapes punctuation.
_RUST_HASH: Final = re.compile(r"::h[0-9a-f]{16}$")
_RUST_SIGN: Final = re.compile(r"\$(SP|BP|RF|LT|GT|LP|RP|C|u[0-9a-f]{2,6})\$|\.\.")
_RUST_SIGNS: Final = {"SP": "@", "BP": "*", "RF": "&", "LT": "<", "GT": ">", "LP": "(", "RP": ")", "C": ",", None: "::"}
#: Suffixes that compilers add to split or cloned functions.
_PART: Final = re.compile(r"(?:\.(?:cold|part|isra|constprop|clone|lto_priv|localalias|llvm|__uniq)(?:\.[0-9]+)*)+$")
#: Go names have the form ``package.function``, so ``main.cold`` is a complete name and has no suffix.
_GO: Final = "go"
_MANGLED: Final = ("_Z", "__Z", "_R")


class BinarySymbols(msgspec.Struct, array_like=True, frozen=True):
    """The contents of a binary's ``symbols`` object in the bucket, encoded as MessagePack."""

    version: int  #: currently 1
    segments: list[Segment]
    symcache: bytes  #: in the format of the symbolic library


def make_symbols(path: bytes) -> bytes | Rejection:
    """Return the symbols of the ELF file at ``path``."""
    try:
        from symbolic.debuginfo import Archive
        from symbolic.exceptions import SymbolicError
    except ImportError:
        return Rejection(
            Reason.INTERNAL, "The worker lacks the libraries of the extra [symbols]. Install them, and upload again."
        )
    with open(path, "rb") as file:
        head = read_elf_head(file)
    try:
        found = next(iter(Archive.open(path).iter_objects()), None)
        if head is None or found is None:
            return Rejection(Reason.BAD_REQUEST, "The file is not an ELF binary.")
        if not found.features & {"debug", "symtab"}:
            return Rejection(Reason.BAD_REQUEST, _STRIPPED)
        symcache = found.make_symcache().open_stream().read()
    except SymbolicError as error:
        return Rejection(Reason.BAD_REQUEST, f"The debug information cannot be read: {str(error)[:300]}")
    if "debug" not in found.features and len(symcache) <= _EMPTY_SYMCACHE_BYTES:
        return Rejection(Reason.BAD_REQUEST, _STRIPPED)
    return msgspec.msgpack.encode(BinarySymbols(1, list(head.segments), symcache))


_STRIPPED: Final = "The file is stripped. Upload the unstripped binary or its .debug file."
#: Size of a symcache with only a header. Needed because a stripped library still has a table of exported symbols.
_EMPTY_SYMCACHE_BYTES: Final = 128


def find_frames(symbols: bytes, places: list[tuple[int, bool]]) -> list[list[NativeFrame]] | Rejection:
    """Symbolize addresses, and return a list of frames for each address.

    Each list has one frame per inlined function, innermost first. Each item of `places` is ``(number, is_offset)``. The
    number is a file offset if `is_offset` is true, otherwise an address.
    """
    from symbolic.symcache import SymCache

    binary = msgspec.msgpack.decode(symbols, type=BinarySymbols)
    cache = SymCache.from_bytes(binary.symcache)
    base = min((segment.address for segment in binary.segments), default=0)
    found = []
    for number, is_offset in places:
        address = _address(binary.segments, number, base) if is_offset else number
        # The symcache uses addresses relative to the load base.
        rows: list[Any] = cache.lookup(address - base) if address >= base else []
        found.append([_frame(row) for row in rows if row.symbol])
    return found


def _address(segments: list[Segment], offset: int, base: int) -> int:
    """Convert a file offset to a link-time address.

    In a separate debug file, the segments are empty and cannot be used for this. The address is then the offset plus
    the base address.
    """
    for segment in segments:
        if segment.offset <= offset < segment.offset + segment.size:
            return offset - segment.offset + segment.address
    return offset + base


def _frame(row: Any) -> NativeFrame:
    symbol = row.symbol if row.lang == _GO else whole_function(row.symbol)
    return NativeFrame(demangled(symbol), symbol, row.full_path or "", row.line or 0)


def whole_function(symbol: str) -> str:
    """Strip the suffixes that a compiler adds to split or cloned functions."""
    return _PART.sub("", symbol) or symbol


def demangled(symbol: str) -> str:
    """Demangle a symbol. Return it unchanged if it is not mangled or is malformed."""
    if not symbol.startswith(_MANGLED):
        return symbol
    from pycxxfilt import demangle

    try:
        name = demangle(symbol) or symbol
    except ValueError:
        return symbol
    if _RUST_HASH.search(name) is None:
        return name
    return _RUST_SIGN.sub(_rust_sign, _RUST_HASH.sub("", name)).replace("::_<", "::<").removeprefix("_")


def _rust_sign(found: re.Match[str]) -> str:
    code = found[1]
    return _RUST_SIGNS[code] if code in _RUST_SIGNS else chr(int(code[1:], 16))


if __name__ == "__main__":
    serve_calls((make_symbols, find_frames), *map(int, sys.argv[1:]))
