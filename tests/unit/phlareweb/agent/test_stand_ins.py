"""A stand-in differs from its original only in what it replaces."""

import inspect

import pytest

from phlareweb.agent.stand_ins import CallableStandIn, IterableStandIn, StandIn


class Connection:
    async def send(self, message):
        """Send a message."""


def chunks(*texts):
    yield from texts


@pytest.mark.parametrize("original", [Connection().send, Connection.send, Connection(), len, chunks()])
@pytest.mark.parametrize("kind", StandIn.__subclasses__())
def test_every_attribute_is_that_of_the_original(kind, original):
    stand_in = kind(original, chunks())

    for name in {*dir(original), *dir(kind)} - {*kind.REPLACED}:
        assert getattr(stand_in, name, "missing") == getattr(original, name, "missing"), name
    for view in (inspect.iscoroutinefunction, inspect.ismethod, inspect.isgenerator, repr, hash):
        assert view(stand_in) == view(original), view
    assert stand_in == original


def test_only_the_replacement_is_called_iterated_and_closed():
    assert CallableStandIn(min, max)(1, 2) == CallableStandIn(min, max).__call__(1, 2) == 2

    body = IterableStandIn(original := chunks("old"), replacement := chunks("new", "more"))
    assert next(iter(body)) == "new"
    body.close()
    assert (list(original), list(replacement)) == (["old"], [])
