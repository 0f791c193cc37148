"""Maps query parameters to serializer fields, and tracks which parameters were never read."""

from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Any
from urllib.parse import quote

from django.http import QueryDict
from rest_framework import serializers
from rest_framework.request import Request

from ingest.api.rest.fields import WordsField
from phlareweb.common.text.number_parser import trimmed

#: Aliases for the range parameters, as Prometheus and Grafana name them.
_OTHER_NAMES = {"start": "from", "end": "until", "to": "until", "time": "until"}
#: Parameter prefixes for the two sides of a comparison.
_SIDES = ("", "left_", "right_")
#: Maximum number and length of the names listed in the response header.
_MAX_NAMED, _MAX_NAME_CHARS = 20, 100


class Parameters(Mapping[str, str]):
    """Request parameters that record which of them were read. If a name is repeated, the last value wins."""

    def __init__(self, given: QueryDict) -> None:
        self._values = dict(given.lists())
        self._unread = dict.fromkeys(self._values)

    @property
    def unread(self) -> tuple[str, ...]:
        """Names of the parameters that have not been read."""
        return tuple(self._unread)

    def __getitem__(self, name: str) -> str:
        self._unread.pop(name, None)
        return self._values[name][-1]

    def __iter__(self) -> Iterator[str]:
        return iter(self._values)

    def __len__(self) -> int:
        return len(self._values)

    def getlist(self, name: str) -> list[str]:
        """Return all values of a parameter."""
        self._unread.pop(name, None)
        return self._values.get(name, [])

    def pairs(self) -> list[tuple[str, str]]:
        """Return all (name, value) pairs, including repeated names."""
        return [(name, value) for name in self for value in self.getlist(name)]


class ApiRequest(Request):
    """A request that tracks which of its parameters were read."""

    @cached_property
    def query_params(self) -> Parameters:
        """Parameters in the query string."""
        return Parameters(self._request.GET)

    @cached_property
    def form(self) -> Parameters:
        """Parameters in the body."""
        return Parameters(self._request.POST)

    @property
    def unread(self) -> tuple[str, ...]:
        """Names of the query and form parameters that have not been read."""
        return self.query_params.unread + (self.form.unread if "form" in self.__dict__ else ())


def values_of(parameters: Parameters, fields: Mapping[str, serializers.Field]) -> dict[str, Any]:
    """Return parameter values by field name.

    If a parameter is repeated, a ListField gets the values as a list, and a WordsField gets them joined with commas.
    For any other field, conflicting values raise ValidationError, even if the values were given under different aliases
    of the field.
    """
    given: dict[str, list[tuple[str, str]]] = {}
    for written in parameters:
        name = _field_name(written, fields)
        if name is not None:
            given.setdefault(name, []).extend((written, value) for value in parameters.getlist(written))
    return {name: _value(name, fields[name], pairs) for name, pairs in given.items()}


def unread_header(names: tuple[str, ...]) -> str:
    """Format parameter names as a header value, percent-encoded and truncated."""
    shown = [quote(name[:_MAX_NAME_CHARS], safe="[]") for name in names[:_MAX_NAMED]]
    return ", ".join([*shown, *(["..."] if len(names) > _MAX_NAMED else [])])


def _field_name(written: str, fields: Mapping[str, serializers.Field]) -> str | None:
    if written in fields:
        return written
    meant = (f"{side}{_OTHER_NAMES.get(written.removeprefix(side), '')}" for side in _SIDES if written.startswith(side))
    return next((name for name in meant if name in fields), None)


def _value(name: str, field: serializers.Field, pairs: list[tuple[str, str]]) -> Any:
    values = [value for _, value in pairs]
    if isinstance(field, serializers.ListField):
        return values
    if isinstance(field, WordsField):
        return ",".join(values)
    written, first = pairs[0]
    other = next((pair for pair in pairs if trimmed(pair[1]) != trimmed(first)), None)
    if other is not None:
        both = f"{written}={first[:40]} and {other[0]}={other[1][:40]}"
        raise serializers.ValidationError({name: f"is given twice, by {both}."})
    return first
