"""The parcel tracking of a web shop, as a program to be profiled: FastAPI, SQLAlchemy and PostgreSQL.

This is release 2.3.0, in which ``/label`` blocks the event loop. ``2.4.0.patch`` adds three regressions.

    DATABASE_URL=postgresql+psycopg://... phlare run -- uvicorn app:app
"""

from __future__ import annotations

import asyncio
import hashlib
import os
import random
import time
from collections import Counter

from fastapi import FastAPI
from sqlalchemy import ForeignKey, create_engine, insert, select
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, relationship, selectinload

ORDERS, DEPOTS, PARCELS, PAGE = 15_000, 10_000, 30_000, 20
STATES = ("packed", "in transit", "delivered")
CARRIERS = {"post": 490, "express": 990, "freight": 1490}
RETURN_FEES = {"damaged": 0, "too small": 290}


class Base(DeclarativeBase):
    pass


class Parcel(Base):
    __tablename__ = "parcels"
    id: Mapped[int] = mapped_column(primary_key=True)
    order_id: Mapped[int] = mapped_column(ForeignKey("orders.id"))
    depot_id: Mapped[int] = mapped_column(ForeignKey("depots.id"), index=True)
    state: Mapped[str]


class Order(Base):
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    parcels: Mapped[list[Parcel]] = relationship()


class Depot(Base):
    __tablename__ = "depots"
    id: Mapped[int] = mapped_column(primary_key=True)
    parcels: Mapped[list[Parcel]] = relationship()


engine = create_engine(os.environ["DATABASE_URL"])
app = FastAPI()


@app.get("/orders")
def list_orders(expired: bool = False) -> dict[str, list[str]]:
    check_login(expired)
    with Session(engine) as session:
        orders = session.scalars(select(Order).options(selectinload(Order.parcels)).limit(PAGE)).all()
        return {tracking_code(order): parcel_states(order) for order in orders}


def check_login(expired: bool) -> None:
    time.sleep(random.uniform(0.006, 0.014))  # stands for the account service
    if expired:
        renew_token()


def renew_token() -> None:
    time.sleep(random.uniform(0.2, 0.3))  # stands for the identity provider


def tracking_code(order: Order) -> str:
    return hashlib.pbkdf2_hmac("sha256", b"%d" % order.id, b"shop", 600).hex()[:12]


def parcel_states(order: Order) -> list[str]:
    return [parcel.state for parcel in order.parcels]


@app.get("/depots")
def list_depots() -> dict[int, dict[str, int]]:
    with Session(engine) as session:
        depots = session.scalars(select(Depot).options(selectinload(Depot.parcels)).limit(PAGE)).all()
        return {depot.id: Counter(parcel.state for parcel in depot.parcels) for depot in depots}


@app.get("/parcels/{number}")
def show_parcel(number: int) -> str:
    with Session(engine) as session:
        return session.get_one(Parcel, number).state


@app.get("/quote")
async def quote() -> int:
    return await fetch_price("post")


async def fetch_price(carrier: str) -> int:
    await asyncio.sleep(random.uniform(0.06, 0.1))  # stands for the carrier's API
    return CARRIERS[carrier]


@app.post("/returns")
def create_return(number: int, reason: str) -> tuple[str, int]:
    return show_parcel(number), return_fee(reason)


def return_fee(reason: str) -> int:
    return RETURN_FEES.get(reason, 490)


@app.get("/label")
async def print_label() -> str:
    return fetch_carrier_label()


def fetch_carrier_label() -> str:
    time.sleep(0.2)  # stands for a synchronous HTTP client
    return "label"


Base.metadata.drop_all(engine)
Base.metadata.create_all(engine)
with engine.begin() as setup:
    setup.execute(insert(Order), [{"id": n} for n in range(ORDERS)])
    setup.execute(insert(Depot), [{"id": n} for n in range(DEPOTS)])
    setup.execute(
        insert(Parcel),
        [{"order_id": n % ORDERS, "depot_id": n % DEPOTS, "state": STATES[n % 3]} for n in range(PARCELS)],
    )
    setup.exec_driver_sql("ANALYZE")
