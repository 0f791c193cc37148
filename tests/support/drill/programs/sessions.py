"""Gives each request a realistic duration, beside which the jitter of a busy machine is small."""

import random
import time

from flask import Flask


def load_session():
    time.sleep(random.uniform(0.2, 0.4))


def create_app(name):
    app = Flask(name)
    app.before_request(load_session)
    return app
