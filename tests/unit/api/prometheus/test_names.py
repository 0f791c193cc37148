"""Labels whose names clients had to escape."""

import pytest

from ingest.api.prometheus.names import unescaped


@pytest.mark.parametrize(
    ("requested", "stored"),
    [
        ("job", "job"),
        ("U__http_2e_status__code", "http.status_code"),
        ("U___65e5__672c_", "日本"),
        ("U__half_2", "U__half_2"),
    ],
)
def test_an_escaped_name_is_read_as_it_is_stored(requested: str, stored: str) -> None:
    assert unescaped(requested) == stored
