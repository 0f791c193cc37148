"""A Flask application with 36 routes over six functions. Each response has the CPU time that they took."""

import random
import time

from flask import Flask

ROUTES = 36

app = Flask(__name__)


def compute(mean_ms):
    started_ns = time.thread_time_ns()
    until_ns = started_ns + 1e6 * mean_ms * random.uniform(0.5, 1.5)
    while (now_ns := time.thread_time_ns()) < until_ns:
        sum(range(2000))
    return now_ns - started_ns


def authenticate():
    return compute(1)


def validate():
    return compute(2)


def render_page():
    return compute(3)


def serialize():
    return compute(5)


def search():
    return compute(12)


def export_report():
    return compute(120)


def view_of(function):
    def view():
        spent_ns = {"authenticate": authenticate()}
        time.sleep(0.002)  # a query
        return spent_ns | {function.__name__: function()}

    return view


for number in range(ROUTES):
    work = export_report if number == 12 else (render_page, validate, serialize, search)[number % 4]
    app.add_url_rule(f"/page{number}", f"page{number}", view_of(work))
