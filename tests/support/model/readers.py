"""Compares each read path of the database with the reference model."""

from __future__ import annotations

import gzip
import json
import random
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator, Mapping, Set
from dataclasses import dataclass, replace
from typing import Any

from phlareweb.common.proto import profile_pb2
from tests.support.archive.stored import open_in_use
from tests.support.model.deployment import Deployment
from tests.support.model.reference import Condition, Model, Query, Row, Selection, Stacks, self_and_total
from tests.support.model.workload import CPU, FUNCTIONS, GAUGES, HOUR_MS, IN_USE, MINUTE_MS, Stack

#: The labels that roll-ups have.
ROLLUP_LABELS = ("service_name", "version")
#: Gauges are rounded per stack, and a function is in many stacks.
_ROUNDING = 25


@dataclass(frozen=True)
class Difference:
    reader: str
    detail: str


class Readers:
    """Each public method queries one read path and records how the result differs from the model.

    Counters must be exact. Gauges must be exact up to rounding, except from roll-ups.
    """

    def __init__(self, deployment: Deployment, model: Model, rng: random.Random) -> None:
        self.differences: list[Difference] = []
        self.compared: Counter[str] = Counter()  #: comparisons with data, by reader
        self._deployment = deployment
        self._model = model
        self._rng = rng

    def flame_graph(self, query: Query) -> None:
        has_rollups = all(condition.name in ROLLUP_LABELS for condition in query.conditions)
        selection = self._model.select(query, with_expired=has_rollups)
        graph = self._json("flamegraph", query)
        reader, tolerance = "flame graph", _tolerance(query)
        if "rollups" in graph["sources"]["asked"]:
            reader += " after retention" if graph["sources"]["resolution_ms"] else " from roll-ups"
            tolerance += selection.rollup_error(*_range(query)) if query.profile_type in GAUGES else 0
        self._compare(reader, query, stacks_of_graph(graph), _merged(selection, query), tolerance)
        self._compare("profile count", query, {"": graph["profiles"]}, {"": len(selection.within(*_range(query)))})

    def top_and_export(self, query: Query) -> None:
        expected = _merged(self._model.select(query), query)
        exported = stacks_of_pprof(self._deployment.get("/api/v1/export", _parameters(query, format="pprof")))
        self._compare("export", query, exported, expected, _tolerance(query))
        functions = self._json("top", query)["functions"]
        listed = {(one["name"], kind): one[kind] for one in functions for kind in ("self", "total")}
        self._compare("top", query, listed, self_and_total(expected), _tolerance(query))

    def timeline(self, query: Query) -> None:
        step_ms = max(self._rng.choice([1, 7, 60]) * MINUTE_MS, (query.last_ms - query.first_ms) // 200)
        self._timeline(query, step_ms, self._rng.choice(["", "pod", "service_name", "route"]))
        # Steps of whole hours or five minutes are read from sums, where those are up to date.
        first_ms, last_ms = query.first_ms // HOUR_MS * HOUR_MS, (query.last_ms // HOUR_MS + 1) * HOUR_MS - 1
        self._timeline(replace(query, first_ms=first_ms, last_ms=last_ms), HOUR_MS, "version")
        self._timeline(replace(query, first_ms=first_ms, last_ms=last_ms), HOUR_MS, "pod")  # some sums drop it
        self._timeline(replace(query, first_ms=first_ms, last_ms=first_ms + 4 * HOUR_MS - 1), 20 * MINUTE_MS, "version")

    def whole_days(self, query: Query) -> None:
        """Query a range of whole days, whose sums are cached. The steps differ from one call to the next."""
        self.top_and_export(query)
        self._timeline(query, self._rng.choice([5, 7, 96]) * HOUR_MS, "version")

    def _timeline(self, query: Query, step_ms: int, label: str) -> None:
        lines = self._json("timeline", query, step=f"{step_ms}ms", group_by=label)["series"]
        found = {
            (line["labels"].get(label, ""), time_ms): value
            for line in lines
            for time_ms, value in zip(line["timestamps_ms"], line["values"], strict=True)
        }
        selection = self._model.select(query)
        # A point covers the step that ends at its time. Every step with a profile has one, and a gauge may have more.
        points = set(found) | {
            (row.labels.get(label, ""), row.time_ms - (row.time_ms - query.first_ms) % step_ms + step_ms)
            for row in selection.within(*_range(query))
        }
        value_of = selection.average if query.profile_type in GAUGES else selection.sum
        expected = {
            (group, time_ms): _total(
                value_of(time_ms - step_ms, min(time_ms, query.last_ms + 1), _has_label(label, group))
            )
            for group, time_ms in points
        }
        self._compare("timeline", (query, step_ms, label), found, expected, _tolerance(query))

    def compare(self, query: Query) -> None:
        middle_ms = (query.first_ms + query.last_ms) // 2
        sides = {"left": replace(query, last_ms=middle_ms), "right": replace(query, first_ms=middle_ms + 1)}
        parameters = {f"{side}_{name}": value for side in sides for name, value in _parameters(sides[side]).items()}
        parameters = {name: value for name, value in parameters.items() if not name.endswith("profile_type")}
        result = self._get("/api/v1/compare", {**parameters, "profile_type": query.profile_type})
        for side, half in sides.items():
            stacks = _merged(self._model.select(half), half)
            total, functions = _total(stacks), self_and_total(stacks)
            found = {one["function"]: one[f"{side}_share"] * result[side]["total"] for one in result["findings"]}
            expected = {name: functions.get((name, "total"), 0) for name in found}
            tolerance = _tolerance(query) + 1e-6 * total  # shares have single precision
            self._compare("compare", half, {**found, "": result[side]["total"]}, {**expected, "": total}, tolerance)

    def history(self, query: Query, unflushed_hours: Set[int], *, is_compacted: bool) -> None:
        """Skips the hours that the history reports as missing. After full compaction, no hour with data may be missing.

        Also skips ``unflushed_hours``, because the history cannot know of old profiles that only ingesters have.
        """
        query = replace(query, conditions=tuple(one for one in query.conditions if one.name in ROLLUP_LABELS))
        function = self._rng.choice(FUNCTIONS)
        result = self._json("history", query, function=function, step="1h")
        points = {point["timestamp_ms"]: point for line in result["series"] for point in line["points"]}
        selection = self._model.select(query, with_expired=True)
        hours = {row.time_ms // HOUR_MS * HOUR_MS for row in selection.within(result["from_ms"], result["until_ms"])}
        for hour_ms in sorted((hours | set(points)) - unflushed_hours):
            if any(span["from_ms"] <= hour_ms < span["until_ms"] for span in result["missing"]):
                self._compare("history", (query, hour_ms), {"is missing": is_compacted and hour_ms in hours}, {})
                continue
            hour = replace(query, first_ms=hour_ms, last_ms=hour_ms + HOUR_MS - 1)
            stacks = _merged(selection, hour)
            values = self_and_total(stacks)
            expected = {f"{kind}_value": values.get((function, kind), 0) for kind in ("self", "total")}
            expected |= {"whole": _total(stacks)} if hour_ms in points else {}
            found = {name: points[hour_ms][name] for name in expected if hour_ms in points}
            error = selection.rollup_error(*_range(hour)) if query.profile_type in GAUGES else 0
            self._compare("history", (hour, function), found, expected, _tolerance(query) + error)

    def costs(self, query: Query) -> None:
        services = tuple(one for one in query.conditions if one[:2] == ("service_name", "="))
        query = replace(query, profile_type=CPU, conditions=services)
        parameters = {"from": query.first_ms, "until": query.last_ms + 1} | (
            {"service": services[0].value} if services else {}
        )
        result, query = self._get("/api/v1/costs", parameters), _from_a_whole_hour(query)
        if any(source["name"].startswith("rollups/") for source in result["sources"]["missing"]):
            assert query.first_ms < self._model.retained_from_ms, result["sources"]
            return
        selection = self._model.select(query, with_expired=True)
        times_ms = [row.time_ms for row in selection.within(*_range(query))]
        from_ms, until_ms = result["from_ms"], result["until_ms"]
        # The period includes the duration of the last profile, which may end after the range.
        assert query.first_ms <= from_ms < until_ms, (query, result)
        outside = sum(not from_ms <= time_ms < until_ms for time_ms in times_ms)
        # Roll-ups give the start only to the hour, and then a period of at least an hour that ends with the range.
        earliest_ms = min((*times_ms, query.last_ms + 1)) - HOUR_MS if times_ms else query.first_ms
        is_late = until_ms != query.last_ms + 1 and until_ms > max(times_ms, default=0) + HOUR_MS
        faults = {"profiles outside": outside, "begins early": int(from_ms < earliest_ms), "ends late": int(is_late)}
        self._compare("costs span", query, faults, dict.fromkeys(faults, 0))
        range_ns = (until_ms - from_ms) * 10**6
        found = {
            (one["library"], kind): one[f"{kind}_cores"] * range_ns
            for one in result["libraries"]
            for kind in ("self", "total")
        }
        expected = self_and_total(selection.sum(*_range(query)), lambda name: f"python:{name.split('.')[0]}")
        self._compare("costs", query, found, expected, tolerance=1)

    def services(self, query: Query) -> None:
        result = self._get("/api/v1/overview", {"from": query.first_ms, "until": query.last_ms + 1})
        listed, query = {one["name"]: one for one in result["services"]}, _from_a_whole_hour(query)
        for name in sorted({row.labels["service_name"] for row in self._model.rows.values()}):
            period_ms = [listed.get(name, {}).get(f"cores_{edge}_ms") or 0 for edge in ("from", "until")]
            range_ns = (period_ms[1] - period_ms[0]) * 10**6
            memory = Query(IN_USE, (Condition("service_name", "=", name),), query.first_ms, query.last_ms)
            cpu = replace(memory, profile_type=CPU)
            for asked, field, unit in ((cpu, "cores", range_ns), (memory, "memory", 1)):
                selection = self._model.select(asked)
                found = (listed[name][field]["now"] or 0) * unit if name in listed else 0
                if field == "cores" or selection.within(*_range(asked)):
                    expected = _total(_merged(selection, asked))
                    self._compare("services", asked, {field: found}, {field: expected}, _ROUNDING)

    def profile_value(self, query: Query) -> None:
        selection = self._model.select(query)
        for end_ms, value in self._promql("profile_value", query, MINUTE_MS):
            start_ms = end_ms - MINUTE_MS
            if query.profile_type not in GAUGES:
                # The definition does not say which step includes the millisecond at a boundary.
                expected, other = (_total(selection.rate(start_ms + n, end_ms + n)) / _unit(query) for n in (0, 1))
                tolerance = abs(expected - other) + 1e-4 * expected
            elif value or selection.covered_ms(start_ms, end_ms) == MINUTE_MS:
                expected = _total(selection.average(start_ms + 1, end_ms + 1))
                tolerance = _ROUNDING + 1e-4 * expected
            else:
                continue  # a step that is only partly covered may have no value
            self._compare("profile_value", (query, end_ms), {"": value}, {"": expected}, tolerance)

    def profile_function_total(self, query: Query) -> None:
        """Each value covers five minutes, or its whole hour if the hour has a roll-up."""
        query = replace(query, conditions=tuple(one for one in query.conditions if one.name in ROLLUP_LABELS))
        function, step_ms = self._rng.choice(FUNCTIONS), 5 * MINUTE_MS
        selection = self._model.select(query, with_expired=True)
        for end_ms, value in self._promql("profile_function_total", query, step_ms, f'function="{function}"'):
            hour_ms = (end_ms - 1) // HOUR_MS * HOUR_MS
            of_step = self_and_total(selection.rate(end_ms - step_ms + 1, end_ms + 1)).get((function, "total"), 0)
            of_hour = self_and_total(selection.sum(hour_ms, hour_ms + HOUR_MS)).get((function, "total"), 0) / 3600
            expected = min((of_step / _unit(query), of_hour / _unit(query)), key=lambda one: abs(one - value))
            about = query, function, end_ms
            self._compare(
                "profile_function_total", about, {"": value}, {"": expected}, 1e-4 * expected + 1 / _unit(query)
            )

    def sql(self, uploaded: list[Row]) -> None:
        """Check SQL over the bucket. Each ``uploaded`` row must appear once, and any other undeleted row may appear."""
        if not self._deployment.bucket.exists():
            return
        columns = "profile_type, labels['pod'], coalesce(labels['route'], ''), time_ns // 1000000, total_value"
        with open_in_use(self._deployment.bucket) as archive:
            found = Counter(archive.sql(f"SELECT {columns} FROM profiles").fetchall())

        def key(row: Row) -> Hashable:
            return row.profile_type, row.labels["pod"], row.labels.get("route", ""), row.time_ms, row.total

        pushed = {key(row) for row in self._model.rows.values()}
        self._compare("sql", "profiles", found, dict.fromkeys((pushed & set(found)) | set(map(key, uploaded)), 1))

    def _promql(self, metric: str, query: Query, step_ms: int, *more: str) -> Iterator[tuple[int, float]]:
        """Yield each step's timestamp and the metric's sum there, or 0 if it has no value.

        The steps cover up to an hour around a randomly chosen row of the query.
        """
        rows = self._model.select(query).within(*_range(query))
        if not rows:
            return
        first_ms = max(self._rng.choice(rows).time_ms - 30 * MINUTE_MS, self._model.retained_from_ms + HOUR_MS)
        last_ms = max(row.time_ms for row in self._model.rows.values()) - 5 * MINUTE_MS  # away from the live edge
        times_ms = range(first_ms // step_ms * step_ms, min(first_ms + HOUR_MS, last_ms), step_ms)
        if not times_ms:
            return
        conditions = ",".join([f'profile_type="{query.profile_type}"', *map(str, query.conditions), *more])
        parameters = {"start": times_ms[0] // 1000, "end": times_ms[-1] // 1000, "step": step_ms // 1000}
        result = self._get("/prometheus/api/v1/query_range", {"query": f"sum({metric}{{{conditions}}})", **parameters})
        values = {round(1000 * at): float(text) for line in result["data"]["result"] for at, text in line["values"]}
        yield from ((time_ms, values.get(time_ms, 0.0)) for time_ms in times_ms)

    def _json(self, name: str, query: Query, **more: object) -> Any:
        return self._get(f"/api/v1/{name}", _parameters(query, **more))

    def _get(self, path: str, parameters: Mapping[str, object]) -> Any:
        result = json.loads(self._deployment.get(path, parameters))
        assert "unread_parameters" not in result
        return result

    def _compare(
        self,
        reader: str,
        about: object,
        found: Mapping[Any, float],
        expected: Mapping[Any, float],
        tolerance: float = 0,
    ) -> None:
        """Record the keys whose values differ. A key that is absent has the value 0."""
        query = about[0] if isinstance(about, tuple) else about
        if isinstance(query, Query):
            reader += " of a gauge" if query.profile_type in GAUGES else ""
        self.compared[reader] += any(expected.values())
        pairs = {key: (found.get(key, 0), expected.get(key, 0)) for key in {*found, *expected}}
        wrong = [f"{key}: {a}, not {b}" for key, (a, b) in pairs.items() if abs(a - b) > tolerance]
        if wrong:
            detail = f"{len(wrong)} of {len(pairs)} values differ, such as {min(wrong)} (±{tolerance:g}) in {about}"
            self.differences.append(Difference(reader, detail))


def _parameters(query: Query, **more: object) -> dict[str, object]:
    times = {"from": query.first_ms, "until": query.last_ms + 1}
    return {"profile_type": query.profile_type, "query": query.selector, **times, **more}


def _from_a_whole_hour(query: Query) -> Query:
    """Return the range of the figures by service. Like a service's page, one above 13 hours begins at a whole hour."""
    is_long = query.last_ms - query.first_ms > 13 * HOUR_MS
    return replace(query, first_ms=-(-query.first_ms // HOUR_MS) * HOUR_MS) if is_long else query


def _range(query: Query) -> tuple[int, int]:
    return query.first_ms, query.last_ms + 1


def _tolerance(query: Query) -> float:
    return _ROUNDING if query.profile_type in GAUGES else 0


def _unit(query: Query) -> float:
    """Return the divisor that converts to PromQL's unit. PromQL reports CPU time in seconds."""
    return 1e9 if query.profile_type == CPU else 1


def _total(stacks: Stacks) -> float:
    return sum(stacks.values())


def _has_label(name: str, value: str) -> Any:
    return lambda row: row.labels.get(name, "") == value


def _merged(selection: Selection, query: Query) -> Stacks:
    """Return the stacks of a range. A range that contains no profile is empty."""
    is_gauge = query.profile_type in GAUGES and selection.within(*_range(query))
    return (selection.average if is_gauge else selection.sum)(*_range(query))


def stacks_of_graph(graph: Mapping[str, Any]) -> Stacks:
    """Decode the levels of a flame graph: each node is an offset, a total, a self value and a name."""
    stacks: dict[Stack, float] = defaultdict(int)
    parents: list[tuple[int, Stack]] = [(graph["total"], ())]  # each with its right edge
    for level in graph["levels"][1:]:
        nodes, left = [], 0
        for at in range(0, len(level), 4):
            offset, total, own, name = level[at : at + 4]
            left += offset
            stack = (*next(stack for right, stack in parents if left < right), graph["names"][name])
            stacks[stack] += own
            left += total
            nodes.append((left, stack))
        parents = nodes
    return stacks


def stacks_of_pprof(data: bytes) -> Stacks:
    profile = profile_pb2.Profile.FromString(gzip.decompress(data))
    functions = {function.id: profile.string_table[function.name] for function in profile.function}
    names = {location.id: functions[location.line[0].function_id] for location in profile.location}
    stacks: dict[Stack, float] = defaultdict(int)
    for sample in profile.sample:
        stacks[tuple(names[location] for location in reversed(sample.location_id))] += sample.value[0]
    return stacks
