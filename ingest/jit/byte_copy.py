"""A memcpy intrinsic for kernels."""

from typing import Any

from numba import types
from numba.core import cgutils
from numba.extending import intrinsic


def _typed_copy(typing_context: Any, target: Any, at: Any, source: Any, start: Any, size: Any) -> Any:
    """Copy ``source[start:start + size]`` to ``target[at:]`` with memcpy.

    The caller must ensure that both ranges are in bounds and that the arrays are distinct. For short strings, a byte
    loop is ten times slower, and so is slice assignment, which first checks for overlap.
    """

    def generate(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        to, at_byte, of, first, count = arguments
        views = [
            context.make_array(signature.args[place])(context, builder, array) for place, array in ((0, to), (2, of))
        ]
        ends = [builder.gep(view.data, [byte]) for view, byte in zip(views, (at_byte, first), strict=True)]
        cgutils.raw_memcpy(builder, ends[0], ends[1], count, 1)  # type: ignore[no-untyped-call]
        return context.get_dummy_value()

    return types.void(target, types.int64, source, types.int64, types.int64), generate


#: ``copy_bytes(target, at, source, start, size)`` for arrays of uint8.
copy_bytes: Any = intrinsic(_typed_copy)
