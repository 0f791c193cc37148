"""A client that sends the same headers with each request: a tenant id, a token or a session cookie."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from tests.support.cluster.marked_profiles import Endpoint


@dataclass(frozen=True)
class Sender:
    """Wraps an endpoint and is itself an endpoint, for the push and query helpers."""

    endpoint: Endpoint
    headers: Mapping[str, str]

    def request(
        self,
        method: str,
        path: str,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
        timeout_seconds: float = 40.0,
    ) -> tuple[int, bytes, dict[str, str]]:
        return self.endpoint.request(method, path, body, {**(headers or {}), **self.headers}, timeout_seconds)
