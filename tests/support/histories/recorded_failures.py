"""What real clients upload when a resource fails. ``test_failure_reasons.py`` compares this table with real runs."""

from __future__ import annotations

#: By resource and way to fail: the exception, and the reason, which is also the status of each attempt.
#: A server that vanishes resets its connections. The broker is Redis, below Celery.
SERVER_FAILURES = {
    ("database", "refuses"): ("OperationalError", "ECONNREFUSED"),
    ("database", "hangs"): ("ConnectionTimeout", "ETIMEDOUT"),
    ("database", "returns errors"): ("OperationalError", "SQLSTATE 53300"),
    ("database", "vanishes"): ("OperationalError", "ECONNRESET"),
    ("cache", "refuses"): ("ConnectionError", "ECONNREFUSED"),
    ("cache", "hangs"): ("TimeoutError", "ETIMEDOUT"),
    ("cache", "returns errors"): ("BusyLoadingError", "Redis LOADING"),
    ("cache", "vanishes"): ("ConnectionError", "ECONNRESET"),
    ("broker", "refuses"): ("OperationalError", "ECONNREFUSED"),
    ("broker", "hangs"): ("OperationalError", "ETIMEDOUT"),
    ("broker", "returns errors"): ("OperationalError", "Redis LOADING"),
    ("broker", "vanishes"): ("OperationalError", "ECONNRESET"),
    ("partner", "refuses"): ("ConnectionError", "ECONNREFUSED"),
    ("partner", "hangs"): ("ReadTimeout", "ETIMEDOUT"),
    ("partner", "returns errors"): ("HTTPError", "HTTP 429"),
    ("partner", "vanishes"): ("ConnectionError", "ECONNRESET"),
}
SYSTEMS = {"database": "postgresql", "cache": "redis", "broker": "redis", "partner": "http"}
LOCAL_FAILURES = {
    ("disk", "returns errors"): ("OSError", "ENOSPC"),
    ("disk", "refuses"): ("OSError", "EFBIG"),
    ("disk", "vanishes"): ("FileNotFoundError", "ENOENT"),
    ("descriptors", "returns errors"): ("OSError", "EMFILE"),
    ("descriptors", "vanishes"): ("OSError", "EBADF"),
    ("memory", "returns errors"): ("OSError", "ENOMEM"),
    ("memory", "refuses"): ("MemoryError", "ENOMEM"),
}
