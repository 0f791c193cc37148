"""A Celery worker that sends receipts, and the route that queues them."""

import os
from urllib.request import urlopen

from celery import Celery
from sessions import create_app

app = create_app(__name__)
celery = Celery("mailer", broker=os.environ["BROKER_URL"])


@celery.task
def send_receipt(number):
    urlopen(f"{os.environ['MAIL_URL']}/{number}").read()  # cause: backlog


@app.get("/receipts/<int:number>")
def queue_receipt(number):
    return send_receipt.delay(number).id
