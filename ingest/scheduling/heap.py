"""Returns freed heap memory to the operating system."""

import ctypes


def trim_heap() -> None:
    """Release the free pages within glibc's heap. Does nothing with another C library.

    By itself, malloc releases only the top of the heap, and large allocations cannot reuse the rest. The freed pieces
    of one large result would then add to the peak of the next.
    """
    if malloc_trim := getattr(ctypes.CDLL(None), "malloc_trim", None):
        malloc_trim(ctypes.c_size_t(0))
