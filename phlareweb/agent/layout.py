"""The offsets with which the C extension and ``phlare attach`` read CPython's structures, for 64-bit builds.

The offsets were computed with ``offsetof`` from each version's headers. Before the extension samples, it reads a stack
with them and compares it with ``sys._getframe()``. If the stacks differ, the pure-Python sampler is used instead.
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
    thread_executor: int  #: PyThreadState.current_executor, which is set while the JIT's code runs
    frame_code: int  #: _PyInterpreterFrame.f_executable, or .f_code before 3.13
    frame_previous: int  #: _PyInterpreterFrame.previous
    frame_instruction: int  #: _PyInterpreterFrame.instr_ptr, or .prev_instr before 3.13
    frame_owner: int  #: _PyInterpreterFrame.owner
    frame_bytecode_index: int  #: _PyInterpreterFrame.tlbc_index
    code_first_line: int  #: PyCodeObject.co_firstlineno
    code_first_traceable: int  #: PyCodeObject._co_firsttraceable
    code_instructions: int  #: PyCodeObject.co_code_adaptive
    code_bytecodes: int  #: PyCodeObject.co_tlbc
    ascii_data: int  #: sizeof(PyASCIIObject)
    unicode_data: int  #: sizeof(PyCompactUnicodeObject)


LAYOUTS = {
    (3, 11): Layout(
        thread_frame=56,
        cframe_frame=8,
        thread_status=-1,
        thread_context=224,
        thread_native_id=160,
        thread_executor=-1,
        frame_code=32,
        frame_previous=48,
        frame_instruction=56,
        frame_owner=69,
        frame_bytecode_index=-1,
        code_first_line=72,
        code_first_traceable=168,
        code_instructions=184,
        code_bytecodes=-1,
        ascii_data=48,
        unicode_data=72,
    ),
    (3, 12): Layout(
        thread_frame=56,
        cframe_frame=0,
        thread_status=24,
        thread_context=208,
        thread_native_id=144,
        thread_executor=-1,
        frame_code=0,
        frame_previous=8,
        frame_instruction=56,
        frame_owner=70,
        frame_bytecode_index=-1,
        code_first_line=68,
        code_first_traceable=176,
        code_instructions=192,
        code_bytecodes=-1,
        ascii_data=40,
        unicode_data=56,
    ),
    (3, 13): Layout(
        thread_frame=72,
        cframe_frame=-1,
        thread_status=32,
        thread_context=208,
        thread_native_id=160,
        thread_executor=-1,
        frame_code=0,
        frame_previous=8,
        frame_instruction=56,
        frame_owner=70,
        frame_bytecode_index=-1,
        code_first_line=68,
        code_first_traceable=184,
        code_instructions=200,
        code_bytecodes=-1,
        ascii_data=40,
        unicode_data=56,
    ),
    (3, 14): Layout(
        thread_frame=72,
        cframe_frame=-1,
        thread_status=32,
        thread_context=208,
        thread_native_id=160,
        thread_executor=272,
        frame_code=0,
        frame_previous=8,
        frame_instruction=56,
        frame_owner=74,
        frame_bytecode_index=-1,
        code_first_line=68,
        code_first_traceable=192,
        code_instructions=208,
        code_bytecodes=-1,
        ascii_data=40,
        unicode_data=56,
    ),
    (3, 15): Layout(
        thread_frame=72,
        cframe_frame=-1,
        thread_status=32,
        thread_context=232,
        thread_native_id=184,
        thread_executor=304,
        frame_code=0,
        frame_previous=8,
        frame_instruction=56,
        frame_owner=74,
        frame_bytecode_index=-1,
        code_first_line=68,
        code_first_traceable=192,
        code_instructions=208,
        code_bytecodes=-1,
        ascii_data=40,
        unicode_data=56,
    ),
}
FREE_THREADED_LAYOUTS = {
    (3, 14): LAYOUTS[3, 14]._replace(
        frame_owner=78,
        frame_bytecode_index=72,
        code_first_line=84,
        code_first_traceable=208,
        code_instructions=232,
        code_bytecodes=224,
        ascii_data=56,
        unicode_data=72,
    ),
}
#: The oldest that is known not to take an object's lock while the other threads are stopped, which could deadlock.
MIN_FREE_THREADED_VERSION = (3, 14, 7)


class RemoteLayout(NamedTuple):
    """The further offsets that only a reader in another process needs, because it cannot call CPython's API."""

    runtime_interpreters: int  #: _PyRuntimeState.interpreters.head
    interpreter_next: int  #: PyInterpreterState.next
    interpreter_threads: int  #: PyInterpreterState.threads.head
    thread_next: int  #: PyThreadState.next
    code_file: int  #: PyCodeObject.co_filename
    code_name: int  #: PyCodeObject.co_name
    code_line_table: int  #: PyCodeObject.co_linetable


#: These versions get security fixes only, so even their internal structures are stable.
REMOTE_LAYOUTS = {
    (3, 11): RemoteLayout(
        runtime_interpreters=40,
        interpreter_next=0,
        interpreter_threads=16,
        thread_next=8,
        code_file=112,
        code_name=120,
        code_line_table=136,
    ),
    (3, 12): RemoteLayout(
        runtime_interpreters=40,
        interpreter_next=0,
        interpreter_threads=72,
        thread_next=8,
        code_file=112,
        code_name=120,
        code_line_table=136,
    ),
}
#: In later versions, a patch release may move those fields. ``_PyRuntime`` begins with ``_Py_DebugOffsets``, a table of
#: offsets for debuggers that is stable within a minor version. These are the positions of the offsets in that table.
DEBUG_OFFSET_POSITIONS = {
    (3, 13): RemoteLayout(
        runtime_interpreters=40,
        interpreter_next=64,
        interpreter_threads=72,
        thread_next=168,
        code_file=280,
        code_name=288,
        code_line_table=304,
    ),
    (3, 14): RemoteLayout(
        runtime_interpreters=40,
        interpreter_next=64,
        interpreter_threads=72,
        thread_next=192,
        code_file=320,
        code_name=328,
        code_line_table=344,
    ),
    (3, 15): RemoteLayout(
        runtime_interpreters=40,
        interpreter_next=64,
        interpreter_threads=72,
        thread_next=192,
        code_file=384,
        code_name=392,
        code_line_table=408,
    ),
}
