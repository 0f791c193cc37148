"""Requests and commands with their recorded results, and the comparison of results."""

import lzma
import math
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, Literal, NamedTuple

import msgspec

#: Fields with wording for people, or with details of how one response was computed.
_NOT_PROMISED = frozenset({"sources", "message", "notes", "description", "title"})
#: The average of a gauge is rounded per stack, in an order that depends on how the profiles are stored.
_GAUGE_ROUNDING = 4


class Step(msgspec.Struct, omit_defaults=True, kw_only=True):
    """An HTTP request if ``path`` is set, otherwise a command."""

    name: str
    path: str = ""
    body: bytes | None = None  #: in a JSON body, ``$URL`` stands for the server's URL
    method: str | None = None  #: by default POST if there is a body, otherwise GET
    content_type: str = "application/octet-stream"
    command: tuple[str, ...] = ()  #: the first word is a program of the installation
    variables: dict[str, str] = {}
    #: What is promised beside the status or exit code: equal output, output whose lists may grow, or nothing.
    output: Literal["equal", "superset", "any"] = "equal"
    ignores: tuple[str, ...] = ()  #: further fields that are not promised
    #: Reduces the output to those of these strings that occur in it. For sampled data, which differs between runs.
    mentions: tuple[str, ...] = ()
    #: Whether a rejection is promised. Otherwise a step that the release rejects is left out of its contract.
    is_error: bool = False
    #: Whether the step reads what a profiler uploads in the background.
    is_polled: bool = False
    result: Any = None

    def result_of(self, code: int, output: bytes) -> dict[str, Any]:
        """Return the transcript entry for a response, or for a command's exit code and standard output."""
        text = output.decode(errors="replace")
        if self.mentions:
            return {"code": code, "output": {one: True for one in self.mentions if one in text}}
        if self.output == "any":
            return {"code": code}
        with suppress(msgspec.DecodeError):
            return {"code": code, "output": msgspec.json.decode(text)}
        return {"code": code, "output": sorted(text.splitlines())}

    def breaks(self, result: dict[str, Any]) -> list[str]:
        """Return a line for each difference from the recorded result."""
        if result["code"] != self.result["code"]:
            return [f"{self.name}: code was {self.result['code']}, is {result['code']}"]
        old = _without(self.result.get("output"), _NOT_PROMISED.union(self.ignores))
        is_gauge = isinstance(old, dict) and old.get("in_use")
        comparison = Comparison(self.output == "superset", _GAUGE_ROUNDING if is_gauge else 0)
        return [f"{self.name}: {one}" for one in comparison.differences(old, result.get("output"))]


class Transcript(msgspec.Struct, omit_defaults=True):
    """Steps in the order in which they run."""

    steps: list[Step]
    files: dict[str, str] = {}  #: the working directory of the commands

    def save(self, path: Path) -> None:
        path.write_bytes(lzma.compress(msgspec.json.encode(self)))

    @classmethod
    def load(cls, path: Path) -> Transcript:
        return msgspec.json.decode(lzma.decompress(path.read_bytes()), type=cls)


class Comparison(NamedTuple):
    """Compares two JSON values. New fields are allowed."""

    lists_may_grow: bool = False
    tolerance: int = 0

    def differences(self, old: Any, new: Any, path: str = "") -> Iterator[str]:
        """Yield the places where ``new`` does not contain ``old``."""
        if isinstance(old, dict) and isinstance(new, dict):
            for name, value in old.items():
                if name in new:
                    yield from self.differences(value, new[name], f"{path}.{name}")
                else:
                    yield f"{path}.{name} is gone"
        elif isinstance(old, list) and isinstance(new, list) and self.lists_may_grow:
            for item in old:
                if all(any(self.differences(item, other)) for other in new):
                    yield f"{path} lacks {item!r:.200}"
        elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
            for index, pair in enumerate(zip(old, new, strict=True)):
                yield from self.differences(*pair, f"{path}.{index}")
        elif old != new and not self._is_close(old, new):
            yield f"{path} was {old!r:.200}, is {new!r:.200}"

    def _is_close(self, old: Any, new: Any) -> bool:
        relative = 1e-9 if isinstance(old, float) else 0
        return {type(old), type(new)} <= {int, float} and math.isclose(
            old, new, rel_tol=relative, abs_tol=self.tolerance
        )


def _without(document: Any, names: frozenset[str]) -> Any:
    if isinstance(document, dict):
        return {name: _without(value, names) for name, value in document.items() if name not in names}
    return [_without(one, names) for one in document] if isinstance(document, list) else document
