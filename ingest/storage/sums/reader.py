"""Reads a sum block. Its rows are sums, and every operation that is linear in the profiles works on them unchanged."""

from typing import Final

from ingest.storage.block.reader import Block

#: Marks the series whose rows are time integrals. Such a row has its value for exactly its duration.
LABEL_INTEGRAL: Final = "__integral__"


class SumBlock(Block):
    """A block in which ``period`` is the number of profiles that a row sums."""

    #: Not ``meta.json``, so that no release and no tool takes the sums for further profiles.
    meta_file = "sums.json"

    @property
    def profiles_column(self) -> str:
        return "period"
