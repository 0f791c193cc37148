"""Ends the threads of objects that a test creates indirectly, or does not close itself."""

import pytest


def closes_every(kind: type) -> object:
    """Return an automatic fixture that calls ``close`` on each instance of ``kind`` that a test has created."""

    @pytest.fixture(autouse=True)
    def close_instances(monkeypatch):
        instances, initialize = [], kind.__init__

        def initialize_and_record(self, *arguments, **keywords):
            initialize(self, *arguments, **keywords)
            instances.append(self)

        monkeypatch.setattr(kind, "__init__", initialize_and_record)
        yield
        for instance in instances:
            instance.close()

    return close_instances
