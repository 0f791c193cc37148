"""The field offsets that the C extension uses to read CPython's private structures, for 64-bit builds with the GIL.

The offsets were computed with ``offsetof`` from each version's headers. Before sampling starts, a stack is read with
these offsets and compared with ``sys._getframe()``. If the stacks differ, the pure-Python sampler is used instead.
"""

from __future__ import annotations

from typing import NamedTuple


class Layout(NamedTuple):
    """The byte offsets of fields in one CPython version's structures. The offset is -1 if that version
    lacks the field.
    """

    thread_frame: int  #: PyThreadState.current_frame, or .cframe before 3.13
    cframe_frame: int  #: _PyCFrame.current_frame
    thread_status: int  #: PyThreadState._status
    thread_context: int  #: PyThreadState.context
    thread_native_id: int  #: PyThreadState.native_thread_id
    frame_code: int  #: _PyInterpreterFrame.f_executable, or .f_code before 3.13
    frame_previous: int  #: _PyInterpreterFrame.previous
    frame_instruction: int  #: _PyInterpreterFrame.instr_ptr, or .prev_instr before 3.13
    frame_owner: int  #: _PyInterpreterFrame.owner
    code_first_line: int  #: PyCodeObject.co_firstlineno
    code_first_traceable: int  #: PyCodeObject._co_firsttraceable
    code_instructions: int  #: PyCodeObject.co_code_adaptive
    ascii_data: int  #: sizeof(PyASCIIObject)
    unicode_data: int  #: sizeof(PyCompactUnicodeObject)


LAYOUTS = {
    (3, 11): Layout(56, 8, -1, 224, 160, 32, 48, 56, 69, 72, 168, 184, 48, 72),
    (3, 12): Layout(56, 0, 24, 208, 144, 0, 8, 56, 70, 68, 176, 192, 40, 56),
    (3, 13): Layout(72, -1, 32, 208, 160, 0, 8, 56, 70, 68, 184, 200, 40, 56),
    (3, 14): Layout(72, -1, 32, 208, 160, 0, 8, 56, 74, 68, 192, 208, 40, 56),
    (3, 15): Layout(72, -1, 32, 232, 184, 0, 8, 56, 74, 68, 192, 208, 40, 56),
}
