"""Concurrent tasks with OpenTelemetry spans. Prints the ids of the span in which each function ran."""

import asyncio
import json

from behaviour import compute
from opentelemetry.sdk.trace import TracerProvider

from phlareweb import agent

tracer = TracerProvider().get_tracer("shop")


def price():
    compute(0.01)


def search():
    compute(0.01)


def untraced():
    compute(0.2)


async def serve(function, in_thread):
    with agent.labelled(step=function.__name__), tracer.start_as_current_span("request") as span:
        for _ in range(20):
            with tracer.start_as_current_span("query"):
                await asyncio.sleep(0)
            await asyncio.to_thread(function) if in_thread else function()
    ids = span.get_span_context()
    return function.__name__, {"trace_id": f"{ids.trace_id:032x}", "span_id": f"{ids.span_id:016x}"}


async def main():
    for _ in range(2500):  # more than the limit of label sets
        with tracer.start_as_current_span("short"):
            pass
    print(json.dumps(dict(await asyncio.gather(serve(price, in_thread=False), serve(search, in_thread=True)))))
    untraced()


asyncio.run(main())
