"""An asyncio application for the overhead benchmark: FastAPI and asyncpg, with the PostgreSQL at ``DATABASE_URL``."""

import asyncio
import os
from contextlib import asynccontextmanager

import asyncpg
from fastapi import FastAPI
from pydantic import BaseModel

LINES = "SELECT n AS id, 'item ' || n AS name, n / 4.0::float AS price FROM generate_series($1::int, $1 + $2) AS n"


class Line(BaseModel):
    id: int
    name: str
    price: float


@asynccontextmanager
async def lifespan(app):
    async with asyncpg.create_pool(os.environ["DATABASE_URL"], min_size=2, max_size=2) as app.state.pool:
        yield


application = FastAPI(lifespan=lifespan)


async def lines_of(order, count):
    return [Line(**row) for row in await application.state.pool.fetch(LINES, order, count)]


@application.get("/orders/{order}")
async def detail(order: int) -> list[Line]:
    return await lines_of(order, 100)


@application.get("/customers/{customer}")
async def history(customer: int) -> list[list[Line]]:
    return await asyncio.gather(*(lines_of(customer + order, 200) for order in range(4)))
