"""The kernel's limit on the memory of a web process, which catches what the watchdog cannot interrupt.

A single call into a library can allocate more than the machine has. Under this limit, such an allocation fails at once
with a MemoryError in the request that has asked for it, and the process is not killed.
"""

import resource
from typing import Final

from ingest.scheduling.thread_usage import can_measure_threads, data_segment_bytes

#: For the caches and the received bodies.
_OTHER_BYTES: Final = 1 << 30
#: For background work, gRPC's library, and the pools that read ahead for queries.
_OTHER_THREADS: Final = 100
_DEFAULT_STACK_BYTES: Final = 8 << 20


def limit_memory(requests_bytes: int, request_threads: int) -> None:
    """Let this process grow by what its requests, caches and threads may need. A lower limit stays in force."""
    if not can_measure_threads():
        return
    # The whole stack of a thread counts, although only a few of its pages are ever resident.
    stack_bytes, _ = resource.getrlimit(resource.RLIMIT_STACK)
    if stack_bytes == resource.RLIM_INFINITY:
        stack_bytes = _DEFAULT_STACK_BYTES
    limit_bytes = (
        data_segment_bytes() + requests_bytes + _OTHER_BYTES + stack_bytes * (request_threads + _OTHER_THREADS)
    )
    soft, hard = resource.getrlimit(resource.RLIMIT_DATA)
    if soft == resource.RLIM_INFINITY or limit_bytes < soft:
        resource.setrlimit(resource.RLIMIT_DATA, (limit_bytes, hard))
