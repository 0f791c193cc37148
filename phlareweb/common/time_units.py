"""Conversion factors between units of time. Timestamps are Unix nanoseconds in storage and milliseconds in queries."""

from typing import Final

NS_PER_US: Final = 1000
NS_PER_MS: Final = 1000 * NS_PER_US
NS_PER_SECOND: Final = 1000 * NS_PER_MS
NS_PER_MINUTE: Final = 60 * NS_PER_SECOND
NS_PER_HOUR: Final = 60 * NS_PER_MINUTE
NS_PER_DAY: Final = 24 * NS_PER_HOUR
NS_PER_WEEK: Final = 7 * NS_PER_DAY

MS_PER_SECOND: Final = 1000
MS_PER_MINUTE: Final = 60 * MS_PER_SECOND
MS_PER_HOUR: Final = 60 * MS_PER_MINUTE
MS_PER_DAY: Final = 24 * MS_PER_HOUR
MS_PER_WEEK: Final = 7 * MS_PER_DAY

#: The days since 1970 whose timestamps, and those of their neighbours, fit into 64 bits.
ALL_DAYS: Final = range(-106_750, 106_750)
