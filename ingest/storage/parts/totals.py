"""Sums by label group, time step and leaf function: the table from which calls and costs per route are computed."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import count

import numpy as np

from ingest.profiles.stacks.columns import I64, Labels
from ingest.profiles.stacks.projection import function_names
from ingest.storage.parts.function_sums import merged_by_name
from ingest.storage.parts.grouping import distinct, group_rows, sum_by
from ingest.storage.parts.sample_kernels import cell_totals
from ingest.storage.parts.sample_sums import SampleSource


@dataclass(frozen=True, slots=True)
class Totals:
    """A sparse table with one entry per group, step and leaf that has a value."""

    groups: Sequence[Labels]
    leaves: Sequence[str]  #: function names; empty for samples without a stack, and if leaves were not requested
    group: I64  #: index into ``groups``
    step: I64
    leaf: I64  #: index into ``leaves``
    total: I64

    @classmethod
    def of_rows(cls, groups: Sequence[Labels], group: I64, step: I64, total: I64) -> Totals:
        """Sum row totals, without dividing them by leaf."""
        group, step, total = sum_by((group, step), total)
        return cls(groups, [""], group, step, np.zeros_like(step), total)

    @classmethod
    def by_leaf(cls, groups: Sequence[Labels], group: I64, step: I64, part: SampleSource, row_index: I64) -> Totals:
        """Sum the samples of a part's rows by their innermost function."""
        member, of_row = group_rows((group, step), len(group))
        found = [
            cell_totals(run.node, run.value, run.offset, run.count, of_row[run.at])
            for run in part.runs(row_index, False, False)
        ]
        cell, node, total = np.concatenate([np.zeros((3, 0), np.int64), *found], axis=1)
        return cls.of_nodes(groups, group[member][cell], step[member][cell], part, node, total)

    @classmethod
    def of_nodes(
        cls, groups: Sequence[Labels], group: I64, step: I64, part: SampleSource, node: I64, total: I64
    ) -> Totals:
        """Sum the totals of a part's stacks by their innermost function."""
        nodes, of_entry = distinct(node)
        profile, numbers = merged_by_name(part, nodes, np.ones_like(nodes))
        names, named = [*function_names(profile.symbols), ""], numbers[of_entry]
        used, leaf = distinct(np.where(named, profile.symbols.node_location[named], len(names) - 1))
        return cls(groups, [names[index] for index in used.tolist()], *sum_by((group, step, leaf), total))

    @classmethod
    def together(cls, tables: Iterable[Totals]) -> Totals:
        """Add up tables. In the result, ``groups``, ``leaves`` and the entries are sorted."""
        each = list(tables)
        groups, group = _unify_dictionaries([(part.groups, part.group) for part in each])
        leaves, leaf = _unify_dictionaries([(part.leaves, part.leaf) for part in each])
        step, total = _concatenate(part.step for part in each), _concatenate(part.total for part in each)
        return cls(groups, leaves, *sum_by((group, step, leaf), total))


def _unify_dictionaries[Key: (str, Labels)](columns: Sequence[tuple[Sequence[Key], I64]]) -> tuple[list[Key], I64]:
    """Concatenate dictionary-encoded columns, and give them one sorted dictionary."""
    # Hashing and comparing label sets is most of the work. Each is hashed once, and the sort finds the given runs.
    numbers = defaultdict[Key, int](count().__next__)
    renumbered = [np.fromiter(map(numbers.__getitem__, own), np.int64) for own, _ in columns]
    keys = list(numbers)
    order = sorted(range(len(keys)), key=keys.__getitem__)
    rank = np.empty(len(keys), np.int64)
    rank[order] = np.arange(len(keys))
    codes = _concatenate(rank[own][codes] for own, (_, codes) in zip(renumbered, columns, strict=True))
    return [keys[number] for number in order], codes


def _concatenate(columns: Iterable[I64]) -> I64:
    return np.concatenate([np.zeros(0, np.int64), *columns])
