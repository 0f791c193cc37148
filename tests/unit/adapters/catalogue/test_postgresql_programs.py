"""The SQL script from a newer ``pg_restore`` is adapted to an older server."""

from ingest.adapters.catalogue.postgresql_programs import with_local_settings


def test_unknown_settings_are_left_out_of_the_header_but_not_out_of_the_data() -> None:
    known, unknown = b"SET lock_timeout = 0;\n", b"SET transaction_timeout = 0;\n"
    body = [b"-- Name: notes; Type: TABLE\n", b"COPY notes (text) FROM stdin;\n", unknown, b"\\.\n"]
    assert list(with_local_settings([known, unknown, *body], {b"lock_timeout"})) == [
        b"SET LOCAL lock_timeout = 0;\n",
        *body,
    ]
