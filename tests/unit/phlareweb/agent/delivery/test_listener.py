"""The uploader gets the messages of a process in the order in which they were sent."""

import errno
import itertools
import socket
import uuid

import pytest

from phlareweb.agent.delivery.listener import MessageListener
from phlareweb.agent.delivery.protocol import SECRET_BYTES, encode_message

SECRET = bytes(SECRET_BYTES)
MESSAGES = ["first", "second", "third"]


def send_in_steps(address):
    """Send each message on its own connection, as a process does, and pause after each system call."""
    for text in MESSAGES:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(address)
            yield
            connection.sendall(encode_message(text, SECRET))
        yield


class PreemptedSocket(socket.socket):
    """Lets the sender take some steps before each ``accept``."""

    def accept(self):
        list(itertools.islice(self.sender, next(self.steps, 1)))
        return super().accept()


@pytest.mark.parametrize("first_steps", range(4))
def test_messages_stay_in_order_wherever_the_sender_and_the_uploader_are_preempted(first_steps):
    for steps in itertools.product(range(4), repeat=3):
        with PreemptedSocket(socket.AF_UNIX) as server:
            server.bind(address := f"\0{uuid.uuid4()}")
            server.listen()
            server.sender, server.steps = send_in_steps(address), iter((first_steps, *steps))
            listener, received = MessageListener(server, SECRET), []

            for _ in range(20):
                for message, connection, _ in listener.receive(0):
                    received.append(message)
                    connection.close()

        assert received == MESSAGES, steps


class GvisorSocket(socket.socket):
    def shutdown(self, how):
        raise OSError(errno.ENOTCONN, "Transport endpoint is not connected")


def test_the_last_messages_are_read_even_if_the_socket_cannot_be_shut_down():
    with GvisorSocket(socket.AF_UNIX) as server:
        server.bind(address := f"\0{uuid.uuid4()}")
        server.listen()
        listener, received = MessageListener(server, SECRET), []
        list(send_in_steps(address))
        for message, connection, _ in listener.drain_and_close():
            received.append(message)
            connection.close()
        assert received == MESSAGES
        assert server.fileno() < 0
