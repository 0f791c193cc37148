"""Which addresses a list of forbidden networks blocks. These tests open no socket."""

import pytest

from ingest.text.networks import parse_blocklist


@pytest.mark.parametrize(
    ("networks", "blocked", "allowed"),
    [
        ("", "", "127.0.0.1 10.0.0.1 ::1"),
        ("10.0.0.0/8 fd00::/8", "10.9.8.7 ::ffff:10.0.0.1 64:ff9b::10.0.0.1 fd00::1", "11.0.0.1 127.0.0.1 fe80::1%lo"),
        ("127.0.0.0/8 ::1", "127.0.0.9 0.0.0.0 ::ffff:0.0.0.0 ::1 ::", "10.0.0.1"),
        (
            "private",
            "127.0.0.1 10.0.0.1 172.16.0.1 192.168.0.1 169.254.0.1 100.64.0.1 ::1 fe80::1%lo fd00::1 64:ff9b::10.0.0.1",
            "11.0.0.1 ::ffff:11.0.0.1 64:ff9b::11.0.0.1 2a00::1",
        ),
    ],
)
def test_an_address_is_blocked_in_every_form_that_reaches_it(networks: str, blocked: str, allowed: str) -> None:
    blocklist = parse_blocklist(networks.split())
    assert list(filter(blocklist.blocks, [*blocked.split(), *allowed.split()])) == blocked.split()


@pytest.mark.parametrize("entry", ["chat.example", "10.0.0.1/8", "10.0.0.0/33"])
def test_an_invalid_entry_is_named(entry: str) -> None:
    with pytest.raises(ValueError, match=entry):
        parse_blocklist([entry])
