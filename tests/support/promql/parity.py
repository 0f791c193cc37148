"""Compares the results of phlareweb and a real Prometheus that have the same samples."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Any

from tests.support.promql.prometheus_servers import Api


@dataclass(frozen=True)
class Pair:
    """Both servers, and a timestamp up to which both have all samples."""

    theirs: Api
    ours: Api
    timestamp: float


def points(line: dict[str, Any]) -> list[tuple[float, float]]:
    return [(time, float(text)) for time, text in line.get("values") or [line["value"]]]


def rows(data: dict[str, Any], *, are_ordered: bool) -> list[tuple[list[tuple[str, str]], list[tuple[float, float]]]]:
    """Return the result as rows of labels and points. A scalar has no labels."""
    found = data["result"] if data["resultType"] != "scalar" else [{"metric": {}, "value": data["result"]}]
    lines = [(sorted(line["metric"].items()), points(line)) for line in found]
    return lines if are_ordered else sorted(lines)


def are_equal(one: tuple[float, float], other: tuple[float, float]) -> bool:
    """Return whether two points are equal, allowing for floating-point cancellation."""
    (time, value), (other_time, other_value) = one, other
    are_no_numbers = math.isnan(value) and math.isnan(other_value)
    return time == other_time and (are_no_numbers or math.isclose(value, other_value, rel_tol=1e-9, abs_tol=1e-13))


def difference(pair: Pair, address: str, parameters: dict[str, object], *, are_ordered: bool = False) -> str | None:
    """Return both results if they differ, or if there is nothing to compare."""
    responses = [one.ask(address, parameters) for one in (pair.theirs, pair.ours)]
    if [status for status, _ in responses] != [200, 200]:
        return str(responses)[:2000]
    theirs, ours = (rows(body["data"], are_ordered=are_ordered) for _, body in responses)
    is_same = [labels for labels, _ in theirs] == [labels for labels, _ in ours] and all(
        len(one) == len(other) and all(map(are_equal, one, other))
        for (_, one), (_, other) in zip(theirs, ours, strict=True)
    )
    return None if is_same and theirs else f"{theirs}\n  and not\n{ours}"[:4000]
