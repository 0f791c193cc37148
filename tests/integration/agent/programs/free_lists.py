"""Frees deeply nested containers. Then prints the kinds of object that CPython reuses without calling its allocator."""

import collections
import gc
import json
import sys
import threading
import tracemalloc

COUNT = 50
DEPTH = 20_000
STACK_BYTES = 256 << 10  # far too few to free containers of that depth recursively


class Table(dict):
    def close(self) -> None:
        pass


NONES, TABLE = [None] * 19, Table()
KINDS = {
    "float": lambda number: number / 3,
    "int": lambda number: number + 1000,
    "method": lambda _: TABLE.close,
    "list": lambda _: [],
    "dict": lambda _: {},
    "dict with keys": lambda _: {"key": None},
    **{f"tuple of {size}": lambda _, items=NONES[:size]: tuple(items) for size in range(1, len(NONES) + 1)},
}


def is_reused(create) -> bool:
    """Return whether releasing objects leaves some of their memory allocated."""
    objects = [create(number) for number in range(COUNT)]
    before, size = tracemalloc.get_traced_memory()[0], sys.getsizeof(objects[-1])
    del objects[:]
    create(0)  # the keys of dicts are freed when the next object is allocated
    return before - tracemalloc.get_traced_memory()[0] < 0.8 * COUNT * size


def free_nested() -> None:
    for wrap in (lambda inner: [inner], lambda inner: {"key": inner}, lambda inner: Table(key=(inner,))):
        nested = collections.OrderedDict(key=None)
        for _ in range(DEPTH):
            nested = wrap(nested)
        del nested


if sys.version_info < (3, 13):  # later versions need a larger stack, and their deallocators are not hooked
    threading.stack_size(STACK_BYTES)
threads = [threading.Thread(target=free_nested) for _ in range(2)]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
gc.collect()  # resets the free lists
tracemalloc.start()
print(json.dumps([name for name, create in KINDS.items() if is_reused(create)]))
