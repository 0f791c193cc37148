"""The limits that apply to every compressed stream of a request, whatever its codec."""

from collections.abc import Callable
from typing import Final

from ingest.profiles.budget import CURRENT_BUDGET
from ingest.profiles.reasons import Reason, Rejection

#: Output below this size is exempt from the ratio limit: it is cheap, and small repetitive profiles compress very well.
_RATIO_FLOOR_BYTES: Final = 1 << 20

#: A function that decompresses data up to a size limit. It returns a pair: the number of bytes produced, and either the
#: content or the reason why the data is invalid. The number of bytes may exceed the limit, in which case the content is
#: ignored.
Decoder = Callable[[bytes, int], tuple[int, bytes | Rejection]]


def decompress(data: bytes, decoder: Decoder, max_bytes: int, max_ratio: int) -> bytes | Rejection:
    """Decompress a stream and charge it to the budget of the current request.

    Returns a ``decompressed_too_large`` rejection if the output exceeds ``max_bytes`` or the remaining budget. Output
    above 1 MiB is also rejected if it is more than ``max_ratio`` times the size of the input.
    """
    bound = stream_bound = min(max_bytes, max(_RATIO_FLOOR_BYTES, max_ratio * len(data)))
    budget = CURRENT_BUDGET.get()
    if budget is not None:
        budget.refund(data)
        bound = max(0, min(bound, budget.remaining_bytes(max_ratio)))
    size_bytes, content = decoder(data, bound)
    if budget is not None:
        budget.charge(data, min(size_bytes, bound + 1))
    if size_bytes <= bound:
        return content
    if budget is not None and bound < stream_bound:
        return budget.size_rejection(max_ratio)
    if bound < max_bytes:
        message = (
            f"{len(data)} bytes decompressed to more than {max_ratio} times their compressed size "
            "(max_decompression_ratio)"
        )
        return Rejection(Reason.DECOMPRESSED_TOO_LARGE, message)
    return too_large(f"more than {bound} bytes from {len(data)}", max_bytes)


def too_large(size: str, max_bytes: int) -> Rejection:
    """Return the rejection for content larger than ``max_bytes``. ``size`` is the content's size as text for the
    message.
    """
    return Rejection(Reason.DECOMPRESSED_TOO_LARGE, f"decompressed to {size}, at most {max_bytes} are allowed")
