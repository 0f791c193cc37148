"""Advice that the Inbox and ``phlare doctor`` both give."""

from typing import Final

#: Advice for profiling forked children with agents that do not follow a fork.
IN_EACH_FORK: Final = (
    "Call pyroscope.configure in each forked process. With gunicorn, use the post_fork hook; with a process "
    "pool, its initializer; with Celery, the worker_process_init signal."
)
