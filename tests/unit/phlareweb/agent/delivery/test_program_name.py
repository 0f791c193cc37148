"""The default service name is the name that the program's developers would use."""

from __future__ import annotations

from itertools import product
from pathlib import Path

import pytest

from phlareweb.agent.delivery.program_name import application_package, command_package, program_name, run_name


@pytest.mark.parametrize(
    ("command", "name"),
    [
        ("python worker.py", "worker"),
        ("/usr/bin/python3.12 -X dev /srv/billing/main.py --port 80", "billing"),
        ("python -m reports.daily", "reports"),
        ("python manage.py runserver", "shop"),
        ("python -u /srv/env/bin/shopd -v", "shopd"),
        ("python -c print()", "shop"),
        ("python", "shop"),
        ("/srv/env/bin/python /srv/env/bin/gunicorn -w 4 -k gevent checkout.wsgi:application", "checkout"),
        ("gunicorn checkout.wsgi -k gevent -c conf.py", "checkout"),
        ("python -m uvicorn main:app --reload", "shop"),
        ("celery -A checkout.tasks worker -c 4", "checkout-worker"),
        ("celery --app=checkout worker", "checkout-worker"),
        ("celery -A mail_worker worker", "mail_worker"),
        ("celery -A checkout inspect ping", "checkout"),
        ("python manage.py rqworker", "shop-worker"),
        ("rq worker", "rq"),
        ("pytest tests", "pytest"),
        ("black .", "black"),
        ("./job.py --all", "job"),
        ("uv run job.py", "job"),
        ("uv run --with rich --no-sync python jobs/mail.py", "mail"),
        ("uv run -m reports.daily", "reports"),
        ("env A=b timeout 60 poetry run black .", "black"),
        ("opentelemetry-instrument --traces_exporter console python job.py", "job"),
    ],
)
def test_name_comes_from_the_command(command: str, name: str) -> None:
    assert program_name(command.split(), Path("/home/ann/shop")) == name


@pytest.mark.parametrize(
    ("title", "name"),
    [
        ("gunicorn: master [checkout.wsgi:application]", "checkout"),
        ("[celeryd: worker@vm:MainProcess] -active- (-A checkout worker)", "checkout-worker"),
    ],
)
def test_name_comes_from_the_process_title(title: str, name: str) -> None:
    assert program_name([title], Path("/")) == name


def test_process_without_hints_gets_a_fallback_name() -> None:
    assert program_name([], Path("/")) == "python"


@pytest.mark.parametrize(
    ("command", "package"),
    [
        ("/venv/bin/python /venv/bin/gunicorn --workers 4 shop.wsgi", "shop"),
        ("gunicorn -k uvicorn.workers.UvicornWorker --bind localhost:8000 shop.asgi", "shop"),
        ("gunicorn --pid app.pid --statsd-host statsd:8125 -b unix:app.sock shop.wsgi", "shop"),
        ("gunicorn shop.app:create_app('production')", "shop"),
        ("uv run uvicorn --loop uvloop app.main:app", "app"),
        ("python -m celery --app=shop.tasks worker", "shop"),
        ("celery worker", ""),
        ("gunicorn -k gevent -c config.py", ""),
        ("gunicorn django.core.wsgi:get_wsgi_application()", ""),
        ("python -m flask run", ""),
        ("", ""),
    ],
)
def test_the_application_package_is_never_a_server_or_framework(command: str, package: str) -> None:
    assert application_package(command.split()) == package


@pytest.mark.parametrize(
    ("command", "name"),
    [
        ("python3 -u jobs/report.py alice@example.com", "report.py"),
        ("python -m shop.nightly --all", "shop.nightly"),
        ("python manage.py migrate shop", "manage.py migrate"),
        ("python -c pass", "python -c"),
        ("python manage.py qcluster", "manage.py qcluster"),
        ("python -m arq shop.Settings", "arq"),
        ("python manage.py rqworker", ""),
        ("python manage.py runserver", ""),
        ("/venv/bin/python /venv/bin/gunicorn shop.wsgi", ""),
        ("python -m celery -A shop worker", ""),
        ("python", ""),
        ("uwsgi --module shop.wsgi", ""),
    ],
)
def test_a_run_is_named_after_its_script_and_a_server_has_no_run(command: str, name: str) -> None:
    assert run_name(command.split()) == name


@pytest.mark.parametrize(
    ("command", "name"), [("python", "python -"), ("python3 -u -", "python -"), ("python -i", ""), ("uwsgi", "")]
)
def test_an_interpreter_without_a_terminal_reads_a_script(command: str, name: str) -> None:
    assert run_name(command.split(), has_terminal=False) == name


def test_no_name_depends_on_arguments_or_on_the_spelling_of_options() -> None:
    options = ["", "-u", "-X zq", "-Xzq", "-BX zq", "-W zq.py", "-bW -m", "--check-hash-based-pycs never"]
    programs = {
        **dict.fromkeys(["-c zq", "-czq", "-uc zq", "-uczq"], ("project", "python -c")),
        **dict.fromkeys(["-m a.b", "-ma.b", "-um a.b", "-uma.b"], ("a", "a.b")),
        **dict.fromkeys(["job.py", "-- job.py"], ("job", "job.py")),
        **dict.fromkeys(["-", "-- -"], ("project", "python -")),
    }
    arguments = ["zq", "zq.py", "-m zq", "-c zq", "--password zq", "uvicorn zq:zq", "celery -A zq"]
    for option, program, argument in product(options, programs, arguments):
        command = f"python {option} {program} {argument}".split()
        names = program_name(command, "/project"), run_name(command)
        assert (names, application_package(command)) == (programs[program], ""), command


@pytest.mark.parametrize(
    ("command", "launcher", "package"),
    [
        ("python -m pylint shop", "", "pylint"),
        ("uv run python -m sphinx.cmd.build docs", "", "sphinx"),
        ("sphinx-build docs", "import sys\nfrom sphinx.cmd.build import main\nif ...:\n    sys.exit(main())", "sphinx"),
        ("./tool", "from requests import get\nget(url)", ""),
        ("python job.py", "", ""),
        ("python -m pytest", "", ""),
        ("gunicorn shop.wsgi", "from gunicorn.app.wsgiapp import run\nsys.exit(run())", ""),
    ],
)
def test_the_package_behind_a_command_is_that_of_a_tool(command: str, launcher: str, package: str) -> None:
    assert command_package(command.split(), launcher) == package
