"""The kernel names the user of an open local connection, and of nothing else."""

import os
import socket
import struct

from ingest.access.peer_user import is_owner, peer_user


def test_an_open_connection_has_its_user_and_a_closed_one_has_none() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        with socket.create_connection(server.getsockname()) as client:
            ends = client.getsockname(), server.getsockname()
            assert peer_user(*ends) == os.geteuid()
        assert peer_user(*ends) is None, "the kernel reports a closed socket as root's"


def test_a_listener_on_the_port_of_a_former_client_is_not_taken_for_it() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        with socket.create_connection(server.getsockname()) as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # leaves no TIME_WAIT
            address = client.getsockname()
        with socket.create_server(address):
            assert peer_user(address, server.getsockname()) is None


def test_an_unknown_peer_is_not_the_owner() -> None:
    assert peer_user(("192.0.2.7", 5000), ("127.0.0.1", 4040)) is None
    assert peer_user(("no address", 5000), ("127.0.0.1", 4040)) is None
    assert [is_owner(user) for user in (None, os.geteuid() + 1, os.geteuid(), 0)] == [False, False, True, True]


def test_a_client_that_is_bound_to_the_loopback_device_has_its_user() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as client:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lo")
        client.connect(server.getsockname())
        assert peer_user(client.getsockname(), server.getsockname()) == os.geteuid()
