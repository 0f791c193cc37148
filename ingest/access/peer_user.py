"""Asks Linux which user has opened a TCP connection from this machine, as PostgreSQL's peer authentication does.

TCP has no ``SO_PEERCRED``, so the client's socket is looked up through sock_diag(7). That takes microseconds, whereas
reading ``/proc/net/tcp`` walks all sockets of the machine.
"""

import os
import socket
import struct
import sys
from typing import Final

#: An IP address and a port.
Endpoint = tuple[str, int]

_NETLINK_SOCK_DIAG: Final = 4
_SOCK_DIAG_BY_FAMILY: Final = 20
_NLM_F_REQUEST: Final = 1
_ALL_STATES: Final = 0xFFFF_FFFF
_NO_COOKIE: Final = b"\xff" * 8
_TCP_LISTEN: Final = 10
#: ``struct nlmsghdr``, and ``struct inet_diag_req_v2`` up to the socket's id.
_REQUEST: Final = struct.Struct("=IHHII BBxxI")
#: ``struct inet_diag_sockid``: ports, addresses, interface, cookie.
_SOCKET_ID: Final = struct.Struct("!HH16s16s4s8s")
#: The index of the loopback device. The kernel finds the sockets that are bound to it, and those bound to no device.
_LOOPBACK: Final = struct.pack("=I", 1)
#: Of ``struct nlmsghdr`` the type, and of ``struct inet_diag_msg`` the state, the user and the inode.
_REPLY: Final = struct.Struct("=4xH10x xB2x48x12xII")
_MAX_REPLY_BYTES: Final = 4096


def is_owner(user_id: int | None) -> bool:
    """Return whether a user runs this server, or is root and could therefore read its files."""
    return user_id in (os.geteuid(), 0)


def peer_user(client: Endpoint, server: Endpoint) -> int | None:
    """Return the id of the user who has created the client's socket.

    Returns None if the kernel cannot tell: the client is on another machine or in another network namespace, it has
    closed its socket, or this is not Linux.
    """
    if sys.platform != "linux":
        return None
    try:
        request = _request(client, server)
        with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG) as kernel:
            kernel.send(request)
            reply = kernel.recv(_MAX_REPLY_BYTES, socket.MSG_DONTWAIT)  # the kernel has replied during send()
        message_type, state, user_id, inode = _REPLY.unpack_from(reply)
    except OSError, struct.error:
        return None
    # A closed socket has no inode, and is reported as root's. Without a connection, the kernel returns any socket that
    # listens on the client's port.
    if message_type != _SOCK_DIAG_BY_FAMILY or state == _TCP_LISTEN or inode == 0:
        return None
    return int(user_id)


def _request(client: Endpoint, server: Endpoint) -> bytes:
    family = socket.AF_INET6 if ":" in client[0] else socket.AF_INET
    addresses = socket.inet_pton(family, client[0]), socket.inet_pton(family, server[0])
    length = _REQUEST.size + _SOCKET_ID.size
    header = _REQUEST.pack(length, _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST, 0, 0, family, socket.IPPROTO_TCP, _ALL_STATES)
    return header + _SOCKET_ID.pack(client[1], server[1], *addresses, _LOOPBACK, _NO_COOKIE)
