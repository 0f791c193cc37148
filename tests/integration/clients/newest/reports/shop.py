"""A program with a shared decorator, middleware, recursion, imports, threads and waiting."""

import functools
import json
import sys
import threading
import time


def logged(function):
    @functools.wraps(function)
    def wrapper(*arguments):
        return function(*arguments)

    return wrapper


def is_even(number):
    return number == 0 or is_odd(number - 1)


def is_odd(number):
    return number != 0 and is_even(number - 1)


def fibonacci(number):
    return number if number < 2 else fibonacci(number - 1) + fibonacci(number - 2)


@logged
def query(size):
    time.sleep(0.002)
    return sorted(range(size), key=lambda row: -row)


@logged
def render(rows):
    import decimal

    return json.dumps([str(decimal.Decimal(row)) for row in rows if is_even(row % 40)])


@logged
def view(request):
    return render(query(100 * request)) + str(fibonacci(request % 17))


def authenticate(handler):
    def check_session(request):
        time.sleep(0.003)
        return handler(request)

    return logged(check_session)


def serve():
    application = logged(authenticate(view))
    for request in range(30):
        application(request)


workers = [threading.Thread(target=serve) for _ in range(int(sys.argv[1]))]
for worker in workers:
    worker.start()
serve()
query(50_000)
for worker in workers:
    worker.join()
