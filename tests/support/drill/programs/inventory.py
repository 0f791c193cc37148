"""Prices and stock, in PostgreSQL. It runs behind nginx."""

import os
import threading

import psycopg
from sessions import create_app

app = create_app(__name__)
local = threading.local()
CURRENCY = os.environ["CURRENCY"]  # cause: boot crash


def database():
    if not hasattr(local, "connection"):
        local.connection = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
    return local.connection


@app.get("/price/<int:sku>")
def price(sku):
    row = database().execute("SELECT current_price(%s)", [sku]).fetchone()  # cause: cascade
    return f"{row[0]} {CURRENCY}"


@app.get("/movements/<int:sku>")
def movements(sku):
    return database().execute("SELECT amount FROM movements WHERE sku = %s", [sku]).fetchall()  # cause: dropped index


@app.get("/stock/<int:sku>")
def stock(sku):
    cursor = database().execute("SELECT sum(amount) FROM movements WHERE sku = %s", [sku])  # cause: dropped index
    return cursor.fetchall()


@app.get("/reserve/<int:sku>")
def reserve(sku):
    database().execute("SELECT reserved FROM warehouses WHERE id = 1 FOR UPDATE")  # cause: row lock
    return str(sku)
