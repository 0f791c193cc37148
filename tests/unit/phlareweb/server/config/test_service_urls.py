"""URLs of databases and of Redis."""

import socket
from pathlib import Path

import pytest
from psycopg.conninfo import conninfo_to_dict

from phlareweb.server.config import service_urls
from phlareweb.server.config.env import Environment, Problem, ProblemId
from phlareweb.server.config.service_urls import blocklist

FILE = Path("/data/phlareweb.sqlite3")


def test_without_a_url_the_database_is_the_file_with_a_durable_log():
    database = service_urls.database("", FILE, "PHLARE_DATABASE_URL")
    assert not isinstance(database, Problem)
    assert database["NAME"] == str(FILE)
    assert "journal_mode = WAL" in database["OPTIONS"]["init_command"]
    assert "synchronous = FULL" in database["OPTIONS"]["init_command"]


def test_a_sqlite_url_names_an_absolute_file():
    database = service_urls.database("sqlite:///srv/catalogue.db", FILE, "PHLARE_DATABASE_URL")
    assert not isinstance(database, Problem)
    assert database["NAME"] == "/srv/catalogue.db"


def test_postgresql_url_is_parsed_and_percent_decoded():
    url = "postgresql://phlare:p%40ss%2F@db.example:5433/blocks?sslmode=require"
    database = service_urls.database(url, FILE, "PHLARE_DATABASE_URL")
    assert not isinstance(database, Problem)
    shown = {key: database[key] for key in ("NAME", "USER", "PASSWORD", "HOST", "PORT")}
    assert shown == {
        "NAME": "blocks",
        "USER": "phlare",
        "PASSWORD": "p@ss/",
        "HOST": "db.example",
        "PORT": "5433",
    }
    assert database["OPTIONS"]["sslmode"] == "require"


@pytest.mark.parametrize(
    "hosts", ["a:1,b:2", "a:1,b", "a,b", "a:1,b,c:3", "[::1]:1,[fe80::2]:2,c:3", "%2Frun%2Fpostgresql:1,b:2"]
)
def test_several_hosts_are_parsed_as_libpq_does_and_only_the_primary_is_accepted(hosts):
    url = f"postgresql://phlare:a,b%40@{hosts}/blocks?application_name=x,y"
    database = service_urls.database(url, FILE, "PHLARE_DATABASE_URL")
    assert not isinstance(database, Problem)
    libpq = conninfo_to_dict(url)
    assert database["HOST"] == libpq["host"]
    assert database["PORT"] == (libpq["port"] if libpq["port"].strip(",") else "")
    assert (database["USER"], database["PASSWORD"], database["NAME"]) == ("phlare", "a,b@", "blocks")
    assert database["OPTIONS"]["target_session_attrs"] == "read-write"


def test_a_port_after_the_last_host_only_applies_to_all_hosts():
    database = service_urls.database("postgresql://a,b:6432/blocks", FILE, "PHLARE_DATABASE_URL")
    assert not isinstance(database, Problem)
    assert (database["HOST"], database["PORT"]) == ("a,b", "6432")


@pytest.mark.parametrize(("rest", "expected"), [("a/blocks", None), ("a,b/blocks?target_session_attrs=any", "any")])
def test_a_standby_is_accepted_if_it_is_the_only_host_or_the_url_allows_it(rest, expected):
    database = service_urls.database(f"postgresql://{rest}", FILE, "PHLARE_DATABASE_URL")
    assert not isinstance(database, Problem)
    assert database["OPTIONS"].get("target_session_attrs") == expected


@pytest.mark.parametrize(
    ("query", "milliseconds"),
    [
        pytest.param("", "20000", id="by default"),
        pytest.param("?tcp_user_timeout=9000", "9000", id="as the URL says"),
    ],
)
def test_unresponsive_postgresql_times_out(query, milliseconds):
    database = service_urls.database(f"postgresql://db.example/blocks{query}", FILE, "PHLARE_DATABASE_URL")
    assert not isinstance(database, Problem)
    assert database["OPTIONS"]["tcp_user_timeout"] == milliseconds
    assert float(database["OPTIONS"]["connect_timeout"]) <= service_urls.SILENCE_SECONDS


@pytest.mark.parametrize("url", ["redis://h:1/2", "rediss://h:1/2"])
def test_unresponsive_redis_times_out(url):
    options = service_urls.redis_socket_options(url)
    limits = options["socket_keepalive_options"]
    probing = limits[socket.TCP_KEEPIDLE] + limits[socket.TCP_KEEPINTVL] * limits[socket.TCP_KEEPCNT]
    assert options["socket_keepalive"]
    assert probing == service_urls.SILENCE_SECONDS
    assert limits[socket.TCP_USER_TIMEOUT] == service_urls.SILENCE_SECONDS * 1000


def test_unix_socket_gets_no_socket_options():
    assert service_urls.redis_socket_options("unix:///run/r.sock") == {}


@pytest.mark.parametrize(
    "url",
    [
        pytest.param("mysql://host/name", id="another database"),
        pytest.param("postgresql://host", id="no name"),
        pytest.param("postgresql://host:port/name", id="a port that is no number"),
        pytest.param("postgresql://user:secret/1@host/name", id="a password with a slash"),
        pytest.param("postgresql://user:secret@a:1,b:port/name", id="a second port that is no number"),
        pytest.param("sqlite://", id="no file"),
        pytest.param("sqlite://relative.db", id="a relative file"),
        pytest.param("nonsense", id="not a URL"),
    ],
)
def test_a_bad_database_url_is_a_problem_that_does_not_repeat_it(url):
    problem = service_urls.database(url, FILE, "PHLARE_DATABASE_URL")
    assert isinstance(problem, Problem)
    assert problem.id == ProblemId.NOT_A_URL
    assert url not in problem.message
    assert "secret" not in problem.message


@pytest.mark.parametrize(
    ("url", "is_good"),
    [
        pytest.param("redis://localhost:6379/0", True, id="plain"),
        pytest.param("rediss://user:secret@cache.example:6380/1", True, id="with TLS"),
        pytest.param("unix:///run/redis.sock?db=2", True, id="a socket"),
        pytest.param("unix://", False, id="a socket without a path"),
        pytest.param("redis://", False, id="no host"),
        pytest.param("http://localhost", False, id="another protocol"),
        pytest.param("redis://host:many", False, id="a port that is no number"),
    ],
)
def test_redis_urls_are_checked(url, is_good):
    assert (service_urls.redis(url, "PHLARE_REDIS_URL") is None) is is_good


def test_invalid_server_url_is_reported_by_variable_without_its_secret():
    env = Environment(
        {
            "PHLARE_ALERTMANAGER_URL": "http://one:9093, two:9093 ,https://root:p%2Fw@three",
            "PHLARE_ALERT_WEBHOOK": "https://root:sec/ret@chat.example",
            "PHLARE_SITE_URL": "https://root:secret@profiles.example/",
        }
    )
    assert service_urls.servers(env, "PHLARE_ALERTMANAGER_URL") == ("http://one:9093", "https://root:p%2Fw@three")
    assert service_urls.server(env, "PHLARE_ALERT_WEBHOOK", is_secret=True) == ""
    assert service_urls.site(env, "PHLARE_SITE_URL") == ""
    assert service_urls.server(env, "PHLARE_DEBUGINFOD_URL") == ""
    assert [problem.variable for problem in env.problems] == list(env.variables)
    assert "sec" not in str(env.problems)


@pytest.mark.parametrize(
    ("value", "is_multitenant", "is_forbidden"), [("", False, False), ("", True, True), ("none", True, False)]
)
def test_private_networks_are_forbidden_by_default_with_several_tenants(
    value: str, is_multitenant: bool, is_forbidden: bool
) -> None:
    assert blocklist(Environment({"NETWORKS": value}), "NETWORKS", is_multitenant).blocks("10.0.0.1") is is_forbidden
