"""The statuses that real MySQL drivers report point to the server only if it is lost."""

from ingest.profiles.outcomes import blames_server


def test_a_refused_connection_blames_the_server_and_a_bad_statement_does_not():
    assert all(map(blames_server, ("ECONNREFUSED", "MySQL 2002", "MySQL 2003")))
    assert not blames_server("MySQL 1364")
