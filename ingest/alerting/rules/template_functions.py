"""The functions available in templates: Prometheus' template functions and Go's built-in functions."""

import html
import ipaddress
import math
import operator
import re
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any, Final
from urllib.parse import quote_plus

import msgspec

from ingest.alerting.rules.template_times import duration_text, time_text
from ingest.text.regex import RegexBudget, compile_regex
from phlareweb.common.text.units import parse_duration

#: Maximum length of any string that a template produces. Otherwise a short template could exhaust memory.
MAX_CHARS: Final = 1 << 16
#: Width and precision are limited to two digits, so that a format cannot exhaust memory.
_VERB: Final = re.compile(r"%([-+ 0#]{0,5}\d{0,2}(?:\.\d{0,2})?)([a-zA-Z%])")
_GROUP: Final = re.compile(r"\$(?:\$|\{(\w+)\}|(\w+))", re.ASCII)
_HOST_AND_PORT: Final = re.compile(r"\[([^\[\]]*)\]:([^:]*)|([^:\[\]]*):([^:]*)")
_LARGE: Final = ("", "k", "M", "G", "T", "P", "E", "Z", "Y")
_BINARY: Final = ("", "ki", "Mi", "Gi", "Ti", "Pi", "Ei", "Zi", "Yi")
_SMALL: Final = ("", "m", "u", "n", "p", "f", "a", "z", "y")
_IN_SCRIPTS: Final = {
    **{code: f"\\u{code:04X}" for code in (*range(32), *b"<>&=")},
    **{code: f"\\{chr(code)}" for code in b"\\'\""},
}


def check_length(text: str) -> str:
    """Return ``text``, or raise ValueError if it exceeds ``MAX_CHARS``."""
    if len(text) > MAX_CHARS:
        raise ValueError(f"a string in the template has more than {MAX_CHARS} characters")
    return text


def format_value(value: object) -> str:
    """Format a value the way a Go template prints it by default."""
    if isinstance(value, Mapping):
        return check_length(f"map[{' '.join(f'{name}:{format_value(item)}' for name, item in sorted(value.items()))}]")
    if isinstance(value, list):
        return check_length(f"[{' '.join(map(format_value, value))}]")
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, datetime):
        return time_text(value)
    if isinstance(value, timedelta):
        return duration_text(value)
    if not isinstance(value, float):
        return str(value)
    if math.isnan(value):
        return "NaN"
    if math.isinf(value):
        return "+Inf" if value > 0 else "-Inf"
    if value == int(value) and abs(value) < 1e21:
        return str(int(value))
    return repr(value)


def _digits(value: float) -> str:
    """Format a number with four significant digits."""
    return f"{value:.4g}" if math.isfinite(value) else format_value(value)


def _scaled(value: float, base: int, units: Sequence[str]) -> str:
    power = 0
    while abs(value) >= base and power < len(units) - 1:
        value, power = value / base, power + 1
    return f"{_digits(value)}{units[power]}"


def _format_fraction(value: float) -> str:
    """Format a number below 1 with an SI prefix."""
    power = 0
    while abs(value) < 1 and power < len(_SMALL) - 1:
        value, power = value * 1000, power + 1
    return f"{_digits(value)}{_SMALL[power]}"


def humanize(value: Any) -> str:
    """Format a number with an SI prefix."""
    number = float(value)
    if number == 0 or not math.isfinite(number):
        return _digits(number)
    return _scaled(number, 1000, _LARGE) if abs(number) >= 1 else _format_fraction(number)


def humanize_1024(value: Any) -> str:
    """Format a number with a binary prefix."""
    return _scaled(float(value), 1024, _BINARY)


def humanize_duration(value: Any) -> str:
    """Format a number of seconds as days, hours, minutes and seconds."""
    number = float(value)
    if not math.isfinite(number):
        return _digits(number)
    if 0 < abs(number) < 1:
        return f"{_format_fraction(number)}s"
    if abs(number) < 60:
        return f"{_digits(number)}s"
    minutes, seconds = divmod(int(abs(number)), 60)
    hours, minutes = divmod(minutes, 60)
    days, hours = divmod(hours, 24)
    counts = [(days, "d"), (hours, "h"), (minutes, "m"), (seconds, "s")]
    while not counts[0][0]:
        del counts[0]
    return ("-" if number < 0 else "") + " ".join(f"{count}{unit}" for count, unit in counts)


def humanize_percentage(value: Any) -> str:
    """Format a ratio as a percentage."""
    return f"{_digits(100 * float(value))}%"


def humanize_timestamp(value: Any) -> str:
    """Format Unix seconds as a date and time."""
    number = float(value)
    if not math.isfinite(number):
        return _digits(number)
    return time_text(to_time(number))


def to_time(value: Any) -> datetime:
    """Convert Unix seconds to a UTC datetime with millisecond precision."""
    return datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=round(float(value) * 1e6) // 1000)


def seconds_of(text: Any) -> float:
    """Convert a duration such as ``1h30m`` to seconds."""
    seconds = parse_duration(str(text).removeprefix("-"))
    if seconds is None:
        raise ValueError(f"not a valid duration string: {text!r}")
    return -seconds if str(text).startswith("-") else seconds


def printf(template: Any, *values: Any) -> str:
    """Implement Go's ``printf`` for formats such as ``%.2f``."""
    left = list(values)

    def put(found: re.Match[str]) -> str:
        flags, verb = found.groups()
        if verb == "%":
            return "%"
        if not left:
            return f"%!{verb}(MISSING)"
        value = left.pop(0)
        if verb in "feEgG":
            return f"%{flags}{verb}" % float(value) if math.isfinite(float(value)) else format_value(float(value))
        if verb in "doxX":
            return f"%{flags}{verb}" % int(float(value))
        text = format_value(value)
        return f"%{flags}s" % (msgspec.json.encode(text).decode() if verb == "q" else text)

    return _VERB.sub(put, str(template))


def go_print(*values: Any) -> str:
    """Implement Go's ``print``: a space is added between two operands if neither is a string."""
    is_text = [isinstance(value, str) for value in values]
    blanks = [bool(at) and not (is_text[at - 1] or is_text[at]) for at in range(len(values))]
    return "".join(" " * blank + format_value(value) for blank, value in zip(blanks, values, strict=True))


def first(results: Any) -> object:
    """Return the first result of a query."""
    if not results:
        raise ValueError("first() called on vector with no elements")
    return results[0]


def index(found: Any, *keys: Any) -> object:
    """Implement Go's ``index`` for mappings and lists. A missing key gives an empty string."""
    for key in keys:
        found = found.get(key, "") if isinstance(found, Mapping) else found[key]
    return found


def _regex(pattern: Any) -> Any:
    RegexBudget().charge(str(pattern))
    return compile_regex(str(pattern))


def replace_all(pattern: Any, replacement: Any, text: Any) -> str:
    """Replace all matches of a regular expression; ``$1`` and ``${name}`` stand for its groups."""
    regex, text = _regex(pattern), str(text)
    parts = _GROUP.split(str(replacement))  # repeating triples: literal, braced name, bare name
    made, end = "", -1
    for found in regex.finditer(text):
        if found.end() == end:  # an empty match directly after another match
            continue
        made += text[max(0, end) : found.start()] + parts[0]
        for braced, plain, written in zip(parts[1::3], parts[2::3], parts[3::3], strict=True):
            name = braced or plain
            group = None if name is None else int(name) if name.isdigit() else regex.groupindex.get(name)
            value = "$" if name is None else found.group(group) if group is not None and group <= regex.groups else ""
            made = check_length(made + (value or "") + written)
        made, end = check_length(made), found.end()
    return f"{made}{text[max(0, end) :]}"


def strip_port(address: Any) -> str:
    """Return the host of ``host:port``."""
    found = _HOST_AND_PORT.fullmatch(str(address))
    return str(address) if found is None else found[1] or found[3] or ""


def strip_domain(address: Any) -> str:
    """Strip the domain from a host name, preserving the port. IP addresses are returned unchanged."""
    host = strip_port(address)
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return host.partition(".")[0] + str(address).removeprefix(host)
    return str(address)


def _link(tab: int) -> Callable[[Any], str]:
    return lambda expr: f"/graph?g0.expr={quote_plus(str(expr))}&g0.tab={tab}"


def _sorted_by_label(name: Any, results: Sequence[Any]) -> list[Any]:
    return sorted(results, key=lambda result: str(result.labels.get(name, "")))


#: Functions that depend only on their arguments.
FUNCTIONS: Final[Mapping[str, Callable[..., object]]] = {
    **{name: getattr(operator, name) for name in ("ne", "lt", "le", "gt", "ge")},
    "args": lambda *values: {f"arg{number}": value for number, value in enumerate(values)},
    "eq": lambda value, other, *more: value in (other, *more),
    "first": first,
    "graphLink": _link(0),
    "html": lambda *values: html.escape(go_print(*values)).replace("&quot;", "&#34;").replace("&#x27;", "&#39;"),
    "humanize": humanize,
    "humanize1024": humanize_1024,
    "humanizeDuration": humanize_duration,
    "humanizePercentage": humanize_percentage,
    "humanizeTimestamp": humanize_timestamp,
    "index": index,
    "js": lambda *values: go_print(*values).translate(_IN_SCRIPTS),
    "label": lambda name, result: result.labels.get(name, ""),
    "len": lambda value: len(value.encode() if isinstance(value, str) else value),
    "match": lambda pattern, text: _regex(pattern).search(str(text)) is not None,
    "not": operator.not_,
    "parseDuration": seconds_of,
    "print": go_print,
    "printf": printf,
    "println": lambda *values: " ".join(map(format_value, values)) + "\n",
    "reReplaceAll": replace_all,
    "safeHtml": format_value,
    "slice": lambda value, start=0, end=None: value[start:end],
    "sortByLabel": _sorted_by_label,
    "stripDomain": strip_domain,
    "stripPort": strip_port,
    "strvalue": lambda result: result.labels.get("__value__", ""),
    "tableLink": _link(1),
    "title": lambda text: re.sub(r"\b\w", lambda found: found[0].upper(), format_value(text)),
    "toDuration": lambda seconds: timedelta(seconds=float(seconds)),
    "toLower": lambda text: format_value(text).lower(),
    "toTime": to_time,
    "toUpper": lambda text: format_value(text).upper(),
    "urlQueryEscape": lambda text: quote_plus(format_value(text)),
    "urlquery": lambda *values: quote_plus(go_print(*values)),
    "value": lambda result: result.value,
}
