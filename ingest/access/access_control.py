"""Decides at a web server's start whether access control is on. No start opens a server without an explicit setting."""


class UndecidedAccessError(Exception):
    """An installation without access control is about to be reachable from other machines."""

    def __init__(self, exposure: str) -> None:
        super().__init__(
            f"The server {exposure}, and this installation has had no access control so far. Choose one:\n"
            "  PHLARE_ACCESS_ENABLED=1  require credentials. First give each agent a token "
            "(`phlareweb tokens create`), or its pushes are rejected.\n"
            "  PHLARE_ACCESS_ENABLED=0  let every client that reaches the server read and change all data."
        )


def decide_access(configured: bool | None, was_enabled: bool | None, exposure: str) -> bool | None:
    """Return True if all clients need credentials, False if none does, and None if only the server's owner does not.

    ``configured`` is ``PHLARE_ACCESS_ENABLED``, or None if it is unset. ``was_enabled`` says whether access control
    was on at the last start, and is None for a new installation. ``exposure`` says how other machines can reach the
    server, and is empty if they cannot.

    Raises UndecidedAccessError if either result could do harm: one would publish the data, and the other would reject
    the pushes of agents that have no token.
    """
    if configured is not None:
        return configured
    if was_enabled:
        return True
    if not exposure:
        return None
    if was_enabled is None:
        return True
    raise UndecidedAccessError(exposure)
