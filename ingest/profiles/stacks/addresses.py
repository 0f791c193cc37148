"""Places in binaries, and the functions there."""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class CodeAddress:
    """Place of an instruction in a binary."""

    build_id: str  #: in lower case; other than hexadecimal digits where it is not one of GNU
    number: int
    is_offset: bool  #: the number counts from the start of the file, not in the addresses it was linked for
    file: str = field(default="", compare=False)  #: the name of the binary


@dataclass(frozen=True, slots=True)
class NativeFrame:
    """A function at a place, the inlined ones too."""

    name: str
    system_name: str = ""  #: as the linker knows it
    filename: str = ""
    line: int = 0  #: 0 = unknown
