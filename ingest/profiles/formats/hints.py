"""Hints with which a user supplies information that an uploaded file may lack."""

from dataclasses import dataclass

from ingest.profiles.formats.kinds import Meaning, meaning_in_units, time_meaning_of


@dataclass(frozen=True, slots=True)
class ImportHints:
    """Options that accompany an imported file. An empty string or 0 means unset."""

    kind: str = ""  #: what the values measure; a key of :data:`ingest.profiles.formats.kinds.KIND_OF_SUFFIX`
    sample_rate: int = 0  #: samples per second, for files that count samples
    time_ns: int = 0  #: overrides the timestamp in the file
    now_ns: int = 0  #: fallback for profiles without a timestamp
    units: str = ""  #: of the values, for files that count samples
    is_stored: bool = False  #: queries will add the values up; a file that is only viewed needs no certain type
    has_deltas: bool = False  #: the sender says that no value repeats what an earlier upload has counted

    def meaning_of_counts(self, kind: str = "cpu") -> Meaning:
        """Return the profile kind under which to store sample counts.

        ``kind`` is the default if the hints specify none.
        """
        return meaning_in_units(f".{self.kind or kind}", self.sample_rate, self.units)

    def meaning_of_times(self, kind: str, period_ns: int = 0) -> Meaning:
        """Return the profile kind under which to store nanosecond values.

        ``kind`` is the default if the hints specify none.
        """
        return time_meaning_of(f".{self.kind or kind}", period_ns)

    def timestamp_ns(self, file_ns: int = 0) -> int:
        """Return the timestamp to store. ``file_ns`` is the file's own timestamp, or 0 if the file has no timestamp."""
        return self.time_ns or file_ns or self.now_ns
