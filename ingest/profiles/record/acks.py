"""The acks that an ingester sends for pushes. Shared by distributors and ingesters."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import IntEnum


class AckCode(IntEnum):
    """An ingester's result for one push record. It is one byte on the wire, and numbers are never reused.

    0-1 are successes, 2-63 are server errors (a retry may help), and 64 and above are client errors.
    """

    STORED = 0  #: every group of the record is in the fsynced WAL
    DUPLICATE = 1  #: every group was already stored
    PAYLOAD_GONE = 2  #: the payload expired before the ingester read it
    DAMAGED = 3  #: the record was corrupted in transit
    LOG_FAILED = 4  #: the WAL could not be written: disk full or broken
    OVERLOADED = 5  #: memory is at its limit while sealed heads wait to be flushed
    NOT_SERVING = 6  #: the ingester is starting or leaving
    UNREACHABLE = 7  #: set by the distributor: the batch could not be delivered
    BACKLOGGED = 8  #: set by the distributor: the message was queued, but the queue is too long to wait for an ack
    TOO_OLD = 64  #: older than the out-of-order window

    @classmethod
    def from_wire(cls, value: int) -> AckCode:
        """Return the code for a byte. Codes that this version does not know map to ``DAMAGED``."""
        return cls(value) if value in cls._value2member_map_ else cls.DAMAGED

    @property
    def is_success(self) -> bool:
        """Whether the replica has stored the record."""
        return self <= AckCode.DUPLICATE

    @property
    def is_client_error(self) -> bool:
        """Whether the client must change the request for it to succeed."""
        return self >= 64


_SUCCESSES = bytes([AckCode.STORED, AckCode.DUPLICATE])


@dataclass(frozen=True, slots=True)
class Ack:
    """An ingester's acknowledgement of one message."""

    batch_id: str
    instance: str
    #: payload name -> one AckCode byte per record, or a single byte that applies to all records
    codes: Mapping[str, bytes]

    def stored_all(self, payload_name: str, records: int) -> bool:
        """Return whether this replica has stored all records of a payload."""
        codes = self.codes.get(payload_name, b"")
        return len(codes) in (1, records) and not codes.translate(None, _SUCCESSES)

    def codes_of(self, payload_name: str, records: int) -> list[AckCode]:
        """Return the :class:`AckCode` of each record.

        If this acknowledgement has the wrong number of codes, every record gets ``DAMAGED``.
        """
        codes = self.codes.get(payload_name, b"")
        if len(codes) == 1:
            codes *= records
        if len(codes) != records:
            return [AckCode.DAMAGED] * records
        return [AckCode.from_wire(code) for code in codes]
