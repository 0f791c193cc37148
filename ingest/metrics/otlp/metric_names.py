"""Translates OpenTelemetry metric and attribute names, as Prometheus' OTLP receiver does by default.

https://opentelemetry.io/docs/specs/otel/compatibility/prometheus_and_openmetrics/
"""

import re
from typing import Final

from ingest.scheduling.bounded_cache import bounded_cache

#: Maps UCUM units to Prometheus name suffixes.
_UNITS: Final = {
    "d": "days", "h": "hours", "min": "minutes", "s": "seconds", "ms": "milliseconds", "us": "microseconds",
    "ns": "nanoseconds", "By": "bytes", "KiBy": "kibibytes", "MiBy": "mebibytes", "GiBy": "gibibytes",
    "TiBy": "tibibytes", "KBy": "kilobytes", "MBy": "megabytes", "GBy": "gigabytes", "TBy": "terabytes", "m": "meters",
    "V": "volts", "A": "amperes", "J": "joules", "W": "watts", "g": "grams", "Cel": "celsius", "Hz": "hertz",
    "%": "percent", "1": "",
}  # fmt: skip
_PER: Final = {"s": "second", "m": "minute", "h": "hour", "d": "day", "w": "week", "mo": "month", "y": "year"}
_NO_WORD: Final = re.compile("[^a-zA-Z0-9:]+")
_NO_LABEL: Final = re.compile("[^a-zA-Z0-9_]")


@bounded_cache(8 << 20)
def metric_name(name: str, unit: str, kind: str) -> str:
    """Return the Prometheus name of a metric.

    The unit is appended unless the name contains it. Counters get ``_total``, and dimensionless gauges get ``_ratio``.
    """
    words = [word for word in _NO_WORD.split(name) if word]
    main, _, per = (part.strip() for part in unit.partition("/"))
    suffixes = [_word(main, _UNITS), "per_" + _word(per, _PER) if _word(per, _PER) else ""]
    words += [suffix for suffix in suffixes if suffix and suffix not in words]
    last = "total" if kind == "counter" else "ratio" if (kind, unit) == ("gauge", "1") else ""
    if last:
        words = [*(word for word in words if word != last), last]
    joined = "_".join(words)
    return f"_{joined}" if joined[:1].isdigit() else joined


def label_name(key: str) -> str:
    """Return the Prometheus label name for an attribute key."""
    name = _NO_LABEL.sub("_", key)
    if name[:1].isdigit():
        return f"key_{name}"
    return f"key{name}" if name.startswith("_") and not name.startswith("__") else name


def _word(unit: str, words: dict[str, str]) -> str:
    """Return the name suffix for a unit, or "" for an annotation in braces."""
    return "" if "{" in unit or "}" in unit else _NO_WORD.sub("_", words.get(unit, unit)).strip("_")
