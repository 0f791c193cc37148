"""Formats numbers, times, names and links for reports."""

import math
from dataclasses import dataclass
from datetime import UTC, datetime, tzinfo
from typing import Final
from urllib.parse import urlencode

from ingest.text.chat_text import Escape
from phlareweb.common.text.units import counted
from phlareweb.common.time_units import MS_PER_DAY, MS_PER_HOUR

#: (minimum duration, unit length, unit name) for formatting durations.
_UNITS: Final = (
    (2 * MS_PER_DAY, MS_PER_DAY, "day"),
    (2 * MS_PER_HOUR, MS_PER_HOUR, "hour"),
    (120_000, 60_000, "minute"),
    (0, 1000, "second"),
)


@dataclass(frozen=True, slots=True)
class Style:
    """Rendering options that depend on the output format and the recipient."""

    escape: Escape  #: escapes an untrusted name for the output format
    site: str = ""  #: base URL of links
    has_links: bool = True
    tenant: str = ""  #: empty without multi-tenancy
    price: float = 0.0  #: per core-hour; 0 if not configured
    zone: tzinfo = UTC

    def url(self, path: str) -> str:
        """Return the URL for ``path``, or an empty string if links are disabled.

        ``path`` must include a query string.
        """
        tenant = f"&{urlencode({'tenant': self.tenant})}" if self.tenant else ""
        return f"{self.site}{path}{tenant}" if self.has_links else ""

    def service(self, name: str) -> str:
        """Return the escaped service name, or a placeholder if the name is empty."""
        return self.escape(name) or "(no service name)"

    def money(self, cores: float, length_ms: int) -> str:
        """Format the cost of using ``cores`` CPU cores for ``length_ms``.

        Returns an empty string if no price is configured.
        """
        cost = abs(cores) * length_ms / MS_PER_HOUR * self.price
        if not self.price:
            return ""
        return "under 0.01" if 0 < cost < 0.005 else _group_digits(cost, 0 if cost >= 100 else 2)

    def time(self, time_ms: int) -> str:
        """Format a timestamp with the name of the time zone."""
        return f"{format_time(time_ms, zone=self.zone)} {self.escape(str(self.zone))}"

    def span(self, from_ms: int, until_ms: int) -> str:
        """Format a time range with the name of the time zone.

        If both ends have the same date, the date appears only once.
        """
        first, last = format_time(from_ms, zone=self.zone), self.time(until_ms)
        return f"{first} to {last.removeprefix(format_time(from_ms, '%a %Y-%m-%d ', self.zone))}"


def visible(name: str) -> str:
    """Replace unprintable characters, such as bidi controls, in a name. HTML escaping is left to the template."""
    return "".join(character if character.isprintable() else "\ufffd" for character in name)


def number(value: float) -> str:
    """Format an absolute value with two or three significant digits, without an exponent."""
    size = abs(value)
    if size < 0.0001:
        return "under 0.0001" if size else "0"
    digits = 3 if size >= 0.1 else 2
    return _group_digits(size, max(0, digits - 1 - math.floor(math.log10(size))))


def _group_digits(value: float, decimals: int) -> str:
    return f"{value:,.{decimals}f}".replace(",", "\u202f")


def change(now: float, before: float) -> str:
    """Format a relative change as a percentage."""
    if not before:
        return "from 0" if now else "0 %"
    percent = round(100 * (now / before - 1))
    return f"{percent:+} %".replace("-", "\u2212") if percent else "0 %"


def length(length_ms: int) -> str:
    """Format a duration in days, hours, minutes or seconds."""
    size, noun = next((size, noun) for least, size, noun in _UNITS if length_ms >= least)
    return counted(round(length_ms / size), noun)


def format_time(time_ms: int, form: str = "%a %Y-%m-%d %H:%M", zone: tzinfo = UTC) -> str:
    """Format a timestamp in ``zone``. A timestamp outside the calendar's range is returned as a number."""
    try:
        return datetime.fromtimestamp(time_ms / 1000, zone).strftime(form)
    except OverflowError, ValueError, OSError:
        return str(time_ms)
