"""The parcel tracking of a web shop, as a program to be profiled: FastAPI and SQLAlchemy.

The route that ``N_PLUS_ONE`` names (``orders`` or ``depots``) loads its parcels lazily, with one query per row.
``/label`` blocks the event loop.

    N_PLUS_ONE=orders phlare run -- uvicorn app:app
"""

from __future__ import annotations

import os
import tempfile
import time
from collections import Counter

from fastapi import FastAPI
from sqlalchemy import ForeignKey, create_engine, select
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, lazyload, mapped_column, relationship, selectinload

ORDERS, DEPOTS, PAGE = 200, 100, 20
STATES = ("packed", "in transit", "delivered")


class Base(DeclarativeBase):
    pass


class Parcel(Base):
    __tablename__ = "parcels"
    id: Mapped[int] = mapped_column(primary_key=True)
    order_id: Mapped[int] = mapped_column(ForeignKey("orders.id"), index=True)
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


folder = tempfile.TemporaryDirectory()
engine = create_engine(f"sqlite:///{folder.name}/tracking.db")
app = FastAPI()
load_order_parcels = lazyload if os.environ["N_PLUS_ONE"] == "orders" else selectinload
load_depot_parcels = lazyload if os.environ["N_PLUS_ONE"] == "depots" else selectinload


@app.get("/orders")
def list_orders() -> dict[int, list[str]]:
    with Session(engine) as session:
        orders = session.scalars(select(Order).options(load_order_parcels(Order.parcels)).limit(PAGE))
        return {order.id: parcel_states(order) for order in orders}


def parcel_states(order: Order) -> list[str]:
    return [parcel.state for parcel in order.parcels]


@app.get("/depots")
def list_depots() -> dict[int, dict[str, int]]:
    with Session(engine) as session:
        depots = session.scalars(select(Depot).options(load_depot_parcels(Depot.parcels)).limit(PAGE))
        return {depot.id: count_stock(depot) for depot in depots}


def count_stock(depot: Depot) -> dict[str, int]:
    return Counter(parcel.state for parcel in depot.parcels)


@app.get("/parcels/{number}")
def show_parcel(number: int) -> str:
    with Session(engine) as session:
        return session.get_one(Parcel, number).state


@app.get("/label")
async def print_label() -> str:
    return fetch_carrier_label()


def fetch_carrier_label() -> str:
    time.sleep(0.2)  # stands for a synchronous HTTP client
    return "label"


Base.metadata.create_all(engine)
with Session(engine) as setup, setup.begin():
    setup.add_all([*(Order(id=number) for number in range(ORDERS)), *(Depot(id=number) for number in range(DEPOTS))])
    setup.add_all(Parcel(id=n, order_id=n % ORDERS, depot_id=n % DEPOTS, state=STATES[n % 3]) for n in range(400))
