"""Orders, with a small pool of database connections. It calls the inventory and two partners."""

import os
from urllib.request import urlopen

from sessions import create_app
from sqlalchemy import create_engine, text

app = create_app(__name__)
engine = create_engine(
    os.environ["DATABASE_URL"].replace("://", "+psycopg://"), pool_size=2, max_overflow=0, pool_timeout=4
)
INVENTORY, CARRIER, ARCHIVE = (os.environ[f"{name}_URL"] for name in ("INVENTORY", "CARRIER", "ARCHIVE"))


@app.get("/orders/<int:number>")
def order(number):
    with engine.connect() as connection:
        return str(connection.scalar(text("SELECT state FROM orders WHERE id = :id"), {"id": number}))


@app.get("/ship/<int:number>")
def ship(number):
    with engine.begin() as connection:
        connection.execute(text("INSERT INTO shipments VALUES (:id)"), {"id": number})
        return urlopen(CARRIER).read()  # cause: exhausted pool


@app.get("/quote/<int:sku>")
def quote(sku):
    return urlopen(f"{INVENTORY}/price/{sku}", timeout=10).read()


@app.get("/export/<int:month>")
def export(month):
    return urlopen(f"{ARCHIVE}/{month}").read()  # cause: busy workers
