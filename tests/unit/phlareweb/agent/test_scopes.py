"""A decorated generator behaves like the plain one."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Generator

import pytest

from phlareweb import agent


def test_values_exceptions_and_the_result_pass_through() -> None:
    @agent.labelled(step="read")
    def echo() -> Generator[str, str, str]:
        try:
            yield (yield "first")
        except KeyError:
            yield "caught"
        return "result"

    generator = echo()

    assert [next(generator), generator.send("sent"), generator.throw(KeyError())] == ["first", "sent", "caught"]
    with pytest.raises(StopIteration, match="result"):
        next(generator)


def test_the_loop_closes_an_unfinished_asynchronous_generator_once() -> None:
    events: list[object] = []

    @agent.labelled(step="read")
    async def stream() -> AsyncIterator[str]:
        try:
            yield "item"
        finally:
            await asyncio.sleep(0)
            events.append("closed")

    async def main(generator: AsyncIterator[str]) -> None:
        asyncio.get_running_loop().set_exception_handler(lambda _, error: events.append(error))
        events.append(await anext(generator))

    unfinished = stream()
    asyncio.run(main(unfinished))

    assert events == ["item", "closed"]
