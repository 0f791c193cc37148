"""A decorator that disables reference counting in a kernel.

Kernels that allocate nothing skip reference counting, through a private Numba option. To compile faster, kernels are
not specialised for constants, and size errors have a fixed message.
"""

from typing import Any


def leaf[Kernel](compiled: Kernel) -> Kernel:
    """Disable reference counting in a kernel that neither allocates nor returns arrays.

    The caller holds references to the arguments. Reference counting costs two atomic instructions per array in each
    call. In message decoding, where each call reads only a few bytes, reference counting took two thirds of the time.
    """
    dispatcher: Any = compiled
    dispatcher.targetoptions["_nrt"] = False
    return compiled
