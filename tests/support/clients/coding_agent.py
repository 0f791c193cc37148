"""Drives the official Model Context Protocol SDK's client as a coding agent does, but without a model.

The SDK is imported lazily, because the import would take more than a second in each process that collects tests.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any, TypeVar

import httpx2
from django.test import Client as DjangoClient

if TYPE_CHECKING:
    from mcp import Client

T = TypeVar("T")
#: A test's actions on a connected client.
Script = Callable[["Client"], Awaitable[T]]


class SiteTransport(httpx2.AsyncBaseTransport):
    """Passes requests to the Django site in this process."""

    def __init__(self, headers: dict[str, str]) -> None:
        self._headers = headers
        self.statuses: list[int] = []

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        """Handle one request."""
        body = await request.aread()
        headers = {**dict(request.headers), **self._headers}
        kind = headers.pop("content-type", "")
        response = await asyncio.to_thread(
            DjangoClient().generic, request.method, request.url.path, body, kind, headers=headers
        )
        self.statuses.append(response.status_code)
        return httpx2.Response(response.status_code, headers=dict(response.items()), content=response.content)


def run_against_site(script: Script[T], mode: str = "auto", **headers: str) -> T:
    """Run a script against the site in this process."""
    from mcp import Client
    from mcp.client.streamable_http import streamable_http_client

    async def run() -> T:
        async with httpx2.AsyncClient(transport=SiteTransport(headers)) as http:
            transport = streamable_http_client("http://testserver/mcp", http_client=http)
            async with Client(transport, mode=mode) as client:
                return await script(client)

    return asyncio.run(run())


def run_against_server(script: Script[T], url: str) -> T:
    """Run a script against a real server."""
    from mcp import Client

    async def run() -> T:
        async with Client(url) as client:
            return await script(client)

    return asyncio.run(run())


async def text_of(client: Client, tool: str, **arguments: Any) -> str:
    """Call a tool and return its text. A tool error fails the test."""
    result = await client.call_tool(tool, arguments)
    [content] = result.content
    assert not result.is_error, content.text  # type: ignore[union-attr]
    return content.text  # type: ignore[union-attr, no-any-return]
