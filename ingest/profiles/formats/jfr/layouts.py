"""Compiles the class descriptions in a chunk's metadata into steps that a kernel executes.

JFR is self-describing: each chunk declares its classes and their fields. A class is compiled to a list of steps in
field order, with nested classes inlined. Wanted fields are stored in the slots of a row; all others are skipped.

A step is three numbers, (operation, slot or -1, argument):

=========  =========================================================================
operation  argument
=========  =========================================================================
INTEGER    size in bytes if uncompressed: 2, 4 or 8
BYTES      fixed size in bytes: 1 (boolean, byte), 4 (float) or 8 (double); the slot
           receives the bits of a float
STRING     unused; the slot receives the position of the string
ARRAY      index of its END step. The data starts with the length as ``int``
END        index of its ARRAY step; with slot 0, each element writes a frame row
=========  =========================================================================
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from dataclasses import field as dataclass_field
from enum import Enum, auto

INTEGER, BYTES, STRING, ARRAY, END = range(5)

#: The number of fields that may be compiled per chunk is a base amount plus an amount per declared field. The fields of
#: a nested class count each time that the class is used. Real recordings compile each declared field once.
_FREE_FIELDS, _FIELDS_PER_FIELD = 1024, 8
#: Maximum nesting depth of classes; 2 in practice.
MAX_NESTING = 16
#: Maximum nesting depth of arrays; 1 in practice.
MAX_ARRAYS = 4

_INTEGERS = {"short": 2, "char": 2, "int": 4, "long": 8}
_BYTES = {"boolean": 1, "byte": 1, "float": 4, "double": 8}
_STRING, _FLOAT = "java.lang.String", "float"

Step = tuple[int, int, int]


class SlotKind(Enum):
    """The kind of field that a slot of the output row accepts. If the field has a different kind, the slot
    remains 0.
    """

    NUMBER = auto()  #: an integer
    FLOAT = auto()  #: the 32 bits of a float
    REFERENCE = auto()  #: the key of a value in a constant pool
    TEXT = auto()  #: the position of a string
    ROWS = auto()  #: an array of nested values, each written as its own row


@dataclass(frozen=True, slots=True)
class Slot:
    """The position in the output row where a field's value is stored."""

    index: int
    want: SlotKind


@dataclass(frozen=True, slots=True)
class Field:
    name: str
    type_id: int
    is_reference: bool  #: the value is a key into the constant pool of the type
    is_array: bool


@dataclass(frozen=True, slots=True)
class JfrClass:
    """A class from the metadata. ``fields`` includes inherited fields."""

    type_id: int
    name: str
    super_type: str
    fields: Sequence[Field]


class LayoutError(ValueError):
    """A class refers to an undefined type or to itself, or the field budget is exhausted."""


class FieldBudget:
    """Limits the number of fields compiled, which can grow exponentially with nested classes."""

    def __init__(self, classes: Mapping[int, JfrClass]) -> None:
        """Size the budget as a multiple of the number of declared fields."""
        self._left = _FREE_FIELDS + _FIELDS_PER_FIELD * sum(len(jfr_class.fields) for jfr_class in classes.values())

    def charge(self, kind: JfrClass) -> None:
        """Count one compiled field against the budget. Raises LayoutError if the budget is exhausted."""
        self._left -= 1
        if self._left < 0:
            raise LayoutError(f"the classes have too many fields; the limit was reached at class {kind.name!r}")


def compile_class(
    classes: Mapping[int, JfrClass], type_id: int, slots: Mapping[str, Slot], first_step: int, budget: FieldBudget
) -> list[Step]:
    """Return the steps that read a value of class ``type_id``, numbered from ``first_step``. Raises LayoutError.

    ``slots`` is keyed by field name. Nested fields have dotted names such as ``frames.method``, and the value itself is
    ``""``.
    """
    compiler = _Compiler(classes, slots, first_step, budget)
    _add_value(compiler, type_id, "", slots.get(""), 0, 0)
    return compiler.steps


@dataclass(frozen=True, slots=True)
class _Compiler:
    classes: Mapping[int, JfrClass]
    slots: Mapping[str, Slot]
    first_step: int
    budget: FieldBudget
    steps: list[Step] = dataclass_field(default_factory=list)

    def add(self, operation: int, slot: int, argument: int) -> None:
        self.steps.append((operation, slot, argument))


def _add_value(compiler: _Compiler, type_id: int, path: str, slot: Slot | None, nesting: int, arrays: int) -> None:
    kind = compiler.classes.get(type_id)
    if kind is None:
        raise LayoutError(f"there is no class {type_id}")
    if kind.name in _INTEGERS:
        compiler.add(INTEGER, _index(slot, SlotKind.NUMBER), _INTEGERS[kind.name])
    elif kind.name in _BYTES:
        size = _BYTES[kind.name]
        compiler.add(BYTES, _index(slot, SlotKind.FLOAT) if kind.name == _FLOAT else -1, size)
    elif kind.name == _STRING:
        compiler.add(STRING, _index(slot, SlotKind.TEXT), 0)
    else:
        if nesting == MAX_NESTING:
            raise LayoutError(f"class {kind.name!r} is nested more than {MAX_NESTING} deep")
        for field in kind.fields:
            compiler.budget.charge(kind)
            _add_field(compiler, field, f"{path}{field.name}", nesting + 1, arrays)


def _add_field(compiler: _Compiler, field: Field, path: str, nesting: int, arrays: int) -> None:
    slot = compiler.slots.get(path)
    if not field.is_array:
        _add_element(compiler, field, path, slot, nesting, arrays)
        return
    if arrays == MAX_ARRAYS:
        raise LayoutError(f"arrays are nested more than {MAX_ARRAYS} deep")
    start = len(compiler.steps)
    compiler.add(ARRAY, -1, 0)
    _add_element(compiler, field, path, None, nesting, arrays + 1)
    compiler.steps[start] = (ARRAY, -1, compiler.first_step + len(compiler.steps))
    compiler.add(END, _index(slot, SlotKind.ROWS), compiler.first_step + start)


def _add_element(compiler: _Compiler, field: Field, path: str, slot: Slot | None, nesting: int, arrays: int) -> None:
    """Add the steps that read a field. For an array field, the steps read a single element."""
    if field.is_reference:
        compiler.add(INTEGER, _index(slot, SlotKind.REFERENCE), 8)
    else:
        _add_value(compiler, field.type_id, f"{path}.", slot, nesting, arrays)


def _index(slot: Slot | None, want: SlotKind) -> int:
    return slot.index if slot is not None and slot.want is want else -1
