"""Code addresses in binaries, and the frames they resolve to."""

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class CodeAddress:
    """The address of an instruction in a binary."""

    build_id: str  #: in lower case; hexadecimal only if it is a GNU build id
    number: int
    is_offset: bool  #: whether ``number`` is a file offset rather than a link-time address
    file: str = field(default="", compare=False)  #: the name of the binary


@dataclass(frozen=True, slots=True)
class NativeFrame:
    """A function at a code address. An address with inlined calls resolves to several frames."""

    name: str
    system_name: str = ""  #: the linker symbol
    filename: str = ""
    line: int = 0  #: 0 = unknown
