"""Names a lock after the line that creates it, for ``PHLARE_AGENT_LOCK_LABEL=creation``."""

from __future__ import annotations

import dis
import sys
import threading
from functools import lru_cache
from types import CodeType

from phlareweb.agent.native_ids import DefinitionIds
from phlareweb.agent.stacks import code_frame

_ids = DefinitionIds(1000, "more than {} lines create locks: further locks are named after the line that uses them")


def creation_site() -> int:
    """Return the definition of ``file:line:variable`` for the lock that the caller is creating."""
    frame = sys._getframe(1)
    while frame.f_globals is vars(threading) and frame.f_back is not None:
        frame = frame.f_back
    code = frame.f_code
    return _ids[f"{code_frame(code, 0)[1].rpartition('/')[2]}:{frame.f_lineno}{_variable(code, frame.f_lasti)}"]


@lru_cache(maxsize=1024)
def _variable(code: CodeType, offset: int) -> str:
    """Return a colon and the variable or attribute that is assigned the result of the call at ``offset``, or ""."""
    for instruction in dis.get_instructions(code):
        # Python 3.11 may make the call in the instruction before CALL.
        if instruction.offset > offset and not instruction.opname.startswith(("LOAD_", "EXTENDED_ARG", "CALL")):
            name = instruction.argval[0] if type(instruction.argval) is tuple else instruction.argval
            return f":{name}" if instruction.opname.startswith("STORE_") and type(name) is str else ""
    return ""
