"""The reasons why a valid query has no result."""


class UnavailableError(Exception):
    """The query cannot run now, for example because the ring or a store is unavailable. Retrying may help."""


class QueryCancelledError(UnavailableError):
    """The query was cancelled, because no client is waiting for its result."""
