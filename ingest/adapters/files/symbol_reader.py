"""The process in which debug information is read, see :mod:`ingest.adapters.files.reader_loop`.

Binaries and the names in them come from strangers, and the libraries that read them are native code.
"""

from __future__ import annotations

import re
import sys
from typing import Any, Final

import msgspec

from ingest.adapters.files.reader_loop import serve_calls
from ingest.profiles.elf import Segment, read_elf_head
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.addresses import NativeFrame

#: What the compiler of Rust appends to names that are mangled like those of C++, and what it writes in them for signs.
_RUST_HASH: Final = re.compile(r"::h[0-9a-f]{16}$")
_RUST_SIGN: Final = re.compile(r"\$(SP|BP|RF|LT|GT|LP|RP|C|u[0-9a-f]{2,6})\$|\.\.")
_RUST_SIGNS: Final = {"SP": "@", "BP": "*", "RF": "&", "LT": "<", "GT": ">", "LP": "(", "RP": ")", "C": ",", None: "::"}
#: What compilers append to the parts and copies that they make of a function.
_PART: Final = re.compile(r"(?:\.(?:cold|part|isra|constprop|clone|lto_priv|localalias|llvm|__uniq)(?:\.[0-9]+)*)+$")
#: Its functions have their package before a dot, so that ``main.cold`` is a whole one.
_GO: Final = "go"
_MANGLED: Final = ("_Z", "__Z", "_R")


class BinarySymbols(msgspec.Struct, array_like=True, frozen=True):
    """The object ``symbols`` of a binary in the bucket, as MessagePack."""

    version: int  #: 1
    segments: list[Segment]
    symcache: bytes  #: of the library symbolic


def make_symbols(path: bytes) -> bytes | Rejection:
    """Return the symbols of the ELF file at ``path``."""
    try:
        from symbolic.debuginfo import Archive
        from symbolic.exceptions import SymbolicError
    except ImportError:
        return Rejection(
            Reason.INTERNAL, "The worker lacks the libraries of phlareweb[symbols]. Install them, and upload again."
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


_STRIPPED: Final = "The file is stripped. Upload the one that the linker wrote, or its .debug file."
#: A symcache without any function is its header; a stripped library still has a table of what it exports.
_EMPTY_SYMCACHE_BYTES: Final = 128


def find_frames(symbols: bytes, places: list[tuple[int, bool]]) -> list[list[NativeFrame]] | Rejection:
    """Return the functions at places, the innermost first: those inlined into one another have a frame each.

    A place is a number and whether it is an offset in the file.
    """
    from symbolic.symcache import SymCache

    binary = msgspec.msgpack.decode(symbols, type=BinarySymbols)
    cache = SymCache.from_bytes(binary.symcache)
    base = min((segment.address for segment in binary.segments), default=0)
    found = []
    for number, is_offset in places:
        address = _address(binary.segments, number, base) if is_offset else number
        # The library counts from where the file begins in memory.
        rows: list[Any] = cache.lookup(address - base) if address >= base else []
        found.append([_frame(row) for row in rows if row.symbol])
    return found


def _address(segments: list[Segment], offset: int, base: int) -> int:
    """Return the address for which the byte at ``offset`` was linked.

    A file of debug information has segments without content; offsets and addresses differ in the base then.
    """
    for segment in segments:
        if segment.offset <= offset < segment.offset + segment.size:
            return offset - segment.offset + segment.address
    return offset + base


def _frame(row: Any) -> NativeFrame:
    symbol = row.symbol if row.lang == _GO else whole_function(row.symbol)
    return NativeFrame(demangled(symbol), symbol, row.full_path or "", row.line or 0)


def whole_function(symbol: str) -> str:
    """Return the symbol of the function that the compiler made a part or a copy of."""
    return _PART.sub("", symbol) or symbol


def demangled(symbol: str) -> str:
    """Return the name as it stands in the source; one that is not mangled, or not well, as it is."""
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
