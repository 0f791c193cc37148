"""Uses the C allocator through ``native_heap.c``. The arguments are a scenario and the compiled library.

Each kind of use has the label ``use``. ctypes releases the GIL in every call.
"""

import _ctypes
import ctypes
import os
import random
import sys
import threading

from phlareweb import agent

WAYS = (
    "malloc", "calloc", "grown", "shrunk", "posix_memalign", "aligned_alloc", "memalign", "valloc", "libc", "pointer",
)  # fmt: skip
LARGE = 16 << 20  #: as in the library
retained = []


def load(path):
    library = ctypes.CDLL(path)
    for function in (library.allocate, library.allocate_in_thread, library.fail_to_allocate):
        function.restype = ctypes.c_void_p
    library.allocate.argtypes = ctypes.c_int, ctypes.c_size_t
    return library


def hold(path):
    """Every use retains LARGE bytes, except those whose name begins with "freed"."""
    with agent.labelled(use="constructor"):
        library = load(path)
    for way, name in enumerate(WAYS):
        with agent.labelled(use=name):
            library.allocate(way, LARGE)
        with agent.labelled(use=f"freed {name}"):
            library.free_in_thread(ctypes.c_void_p(library.allocate(way, LARGE)))
    with agent.labelled(use="python"):
        retained.append(bytes(LARGE))
    with agent.labelled(use="failure"):
        library.fail_to_allocate(ctypes.c_size_t(1 << 62))
    library.allocate_in_thread()
    with agent.labelled(use="small"):
        sizes, left = random.Random(1), LARGE
        while left > 0:
            left -= (size := 256 * sizes.randint(1, 40))
            library.allocate(WAYS.index(sizes.choice(["malloc", "grown", "memalign"])), size)
    with agent.labelled(use="freed by ctypes"):
        ctypes.CDLL(None).free(ctypes.c_void_p(library.allocate(0, LARGE)))


def free_unseen(path):
    """glibc's second name for ``free`` is not hooked. The blocks are small enough to be reused at once."""
    library, free = load(path), ctypes.CDLL(None)["__libc_free"]
    with agent.labelled(use="freed unseen"):
        for _ in range(500):
            free(ctypes.c_void_p(library.allocate(0, 100 << 10)))


def stress(path):
    library = load(path)
    with agent.labelled(use="state"):
        library.renew_state()
    # AddressSanitizer does not lock its allocator for a fork, so the child could find it locked by another thread.
    forks_alone = "asan" in os.environ["LD_PRELOAD"]
    for seed in range(int(os.environ.get("PHLARE_STRESS_ROUNDS", "4"))):
        library.start_threads()
        thread = threading.Thread(target=churn, args=(library, seed))
        thread.start()
        _ctypes.dlclose(_ctypes.dlopen("libsqlite3.so.0"))
        if not forks_alone:
            fork(library)
        thread.join()
        library.stop_threads()
        if forks_alone:
            fork(library)
    library.empty_slots()


def churn(library, seed):
    with agent.labelled(use="churn"):
        library.churn(seed, 2000)


def fork(library):
    assert library.fork_and_exec() == 0
    if (child := os.fork()) == 0:
        churn(library, 0)
        library.empty_slots()
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0


def exit_while_allocating(path):
    library = load(path)
    library.start_threads()
    threading.Thread(target=library.churn, args=(1, 1 << 30), daemon=True).start()
    churn(library, 2)


if __name__ == "__main__":
    globals()[sys.argv[1]](sys.argv[2])
    with agent.labelled(use="end"):
        retained.append(bytes(32 * LARGE))  # marks the last snapshot; large enough to be sampled at any rate
    agent.flush()
