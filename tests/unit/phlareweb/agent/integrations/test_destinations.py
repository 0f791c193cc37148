from __future__ import annotations

import pytest

from phlareweb.agent.integrations.destinations import (
    MAX_DESTINATIONS,
    OTHER_DESTINATIONS,
    UNNAMED_HOST,
    Destinations,
    grpc_name,
    host_name,
)


@pytest.mark.parametrize(
    ("host", "name"),
    [
        (b"Pay.Example", "pay.example:443"),
        ("::1", "[::1]:443"),
        ("[2001:db8::1]", "[2001:db8::1]:443"),
        ("user:secret@pay.example", UNNAMED_HOST),
        ("pay.example/secret", UNNAMED_HOST),
        ("%2Frun%2Fsecret.sock", UNNAMED_HOST),
        (None, UNNAMED_HOST),
    ],
)
def test_only_a_host_name_or_an_address_is_a_destination(host: object, name: str) -> None:
    assert host_name(host, 443) == name


@pytest.mark.parametrize(
    ("target", "name"),
    [
        ("pay:50051", "pay:50051"),
        ("dns://192.0.2.1/pay", "pay:443"),
        ("ipv6:[::1]:50051", "[::1]:50051"),
        ("unix:secret", UNNAMED_HOST),
        ("custom://secret/pay", UNNAMED_HOST),
    ],
)
def test_a_grpc_target_is_reduced_to_its_host_and_port(target: str, name: str) -> None:
    assert grpc_name(target) == name


def test_destinations_are_bounded_in_number() -> None:
    destinations = Destinations()

    names = [destinations.call(f"host{number}:80", False)[1] for number in (*range(MAX_DESTINATIONS + 2), 0)]

    assert names[-3:] == [OTHER_DESTINATIONS, OTHER_DESTINATIONS, "host0:80"]
