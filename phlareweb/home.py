"""The public name of the folder that a script adds to ``sys.path`` to import ``ingest`` from an installed package."""

from phlareweb.host.home import HOME

__all__ = ["HOME"]
