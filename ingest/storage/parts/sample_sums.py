"""Sums over the samples of a part's rows: alike for a head and a block, which only keep their samples differently."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Protocol

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.sample_filter import Band, SampleFilter
from ingest.profiles.stacks.columns import I64, U32, U64, StackProfile, Symbols
from ingest.profiles.stacks.function_lines import nodes_with_function
from ingest.profiles.stacks.go_pgo import nearest_the_leaf
from ingest.profiles.stacks.projection import by_name as project
from ingest.profiles.stacks.projection import project_by_name, prune
from ingest.profiles.stacks.stack_selection import selected_nodes
from ingest.storage.parts.sample_kernels import add_kept, add_rows, kept_traces, row_totals, span_totals


@dataclass(frozen=True, slots=True)
class SampleRun:
    """Samples that lie side by side, and where the rows that were asked for lie among them."""

    at: I64  #: int64[r], positions of the rows among those that were asked for
    offset: I64  #: int64[r], first sample of each row
    count: I64  #: int64[r], samples of each row
    node: U32  #: uint32[n]
    value: I64  #: int64[n]
    span: U64  #: uint64[n], 0 = none; or uint64[0] when there is none or nobody asked
    trace: U64  #: uint64[n, 2], zeros = none; or uint64[0, 2] when there is none or nobody asked


class SampleSource(Protocol):
    """Samples of a part."""

    @property
    def node_count(self) -> int:
        """Every node of a sample is below."""

    def symbols(self) -> Symbols:
        """Return the symbols whose nodes samples are numbers in."""

    def symbols_for(self, node_self: I64) -> tuple[Symbols, I64]:
        """Return symbols that have the nodes with a value other than 0, and the values of all nodes they have.

        ``node_self`` is int64[node_count].
        """

    def known_sums(self, row_index: I64, node_self: I64) -> I64:
        """Add to ``node_self`` what is known of these rows without their samples; return the rows that are left."""

    def runs(self, row_index: I64, with_spans: bool, with_traces: bool) -> Iterator[SampleRun]:
        """Return the samples of these rows, each row in exactly one run."""


@dataclass(frozen=True, slots=True)
class SpanTotals:
    """One entry per row and span of it: columns of equal length."""

    row: I64  #: position of the row among those that were asked for
    span: U64  #: never 0
    trace: U64  #: uint64[n, 2], zeros = none; the trace of one of the span's samples
    value: I64


def merge_samples(part: SampleSource, row_index: I64, by_name: bool, choice: SampleFilter) -> StackProfile:
    """Sum the values of these rows per stack, as :meth:`ingest.storage.parts.part.Part.merge` says."""
    node_self = np.zeros(part.node_count, np.int64)
    if not (choice.picks_spans or choice.traces):
        row_index = part.known_sums(row_index, node_self)
    for run in part.runs(row_index, choice.picks_spans, bool(choice.traces)):
        kept = _kept(run, choice)
        if not len(kept):
            add_rows(run.node, run.value, run.offset, run.count, node_self)
        else:
            add_kept(run.node, run.value, kept, run.offset, run.count, node_self)
    symbols, node_self = part.symbols_for(node_self)
    if choice.picks_stacks:
        node_self[~selected_nodes(symbols, choice)] = 0
    if choice.function:
        others = ~nodes_with_function(symbols, choice.function)
        rest = node_self[others].sum()
        node_self[others] = 0
        node_self[0] = rest
    if choice.changes_stacks:
        profile = nearest_the_leaf(prune(symbols, node_self), choice.keep_locations, choice.aggregate_callees)
        return project(profile, keep_places=choice.keep_places) if by_name else profile
    if by_name:
        return project_by_name(symbols, node_self, keep_places=choice.keep_places)
    return prune(symbols, node_self)


def totals_of_rows(part: SampleSource, row_index: I64, choice: SampleFilter) -> I64:
    """Sum the values of each row, as :meth:`ingest.storage.parts.part.Part.row_totals` says."""
    totals = np.zeros(len(row_index), np.int64)
    nodes = _nodes(part, choice)
    for run in part.runs(row_index, choice.picks_spans, bool(choice.traces)):
        row_totals(run.node, run.value, _kept(run, choice), nodes, run.offset, run.count, run.at, totals)
    return totals


def totals_of_spans(part: SampleSource, row_index: I64, choice: SampleFilter) -> Iterator[SpanTotals]:
    """Sum the values of each span of each row, as :meth:`ingest.storage.parts.part.Part.span_totals` says."""
    nodes = _nodes(part, choice)
    for run in part.runs(row_index, True, True):
        if len(run.span):
            row, sample, value = span_totals(
                run.node, run.value, run.span, _kept(run, choice), nodes, run.offset, run.count
            )
            trace = run.trace[sample] if len(run.trace) else np.zeros((len(sample), 2), np.uint64)
            yield SpanTotals(run.at[row], run.span[sample], trace, value)


def _nodes(part: SampleSource, choice: SampleFilter) -> NDArray[np.bool_]:
    """Return bool[N], the nodes whose samples count, or nothing when all do."""
    return selected_nodes(part.symbols(), choice) if choice.picks_stacks else np.zeros(0, np.bool_)


def _kept(run: SampleRun, choice: SampleFilter) -> NDArray[np.bool_]:
    """Return bool[n], the samples of the run that count, or nothing when all do."""
    if not (choice.picks_spans or choice.traces):
        return np.zeros(0, np.bool_)
    kept = np.ones(len(run.node), np.bool_)
    if choice.spans:
        kept &= np.isin(run.span, np.array(choice.spans, np.uint64)) if len(run.span) else False
    if choice.traces:
        wanted = np.frombuffer(b"".join(choice.traces), ">u8").reshape(-1, 2).astype(np.uint64)
        kept &= kept_traces(run.trace, wanted) if len(run.trace) else False
    if choice.span_band is not None:
        kept &= _of_spans_in(run, choice.span_band) if len(run.span) else False
    return kept


def _of_spans_in(run: SampleRun, band: Band) -> NDArray[np.bool_]:
    """Return bool[n], the samples of spans whose total within their row lies in the band."""
    row = np.repeat(np.arange(len(run.count)), run.count)
    sample = np.arange(len(row)) + (run.offset - (np.cumsum(run.count) - run.count))[row]
    sample = sample[np.lexsort((run.span[sample], row))]
    span = run.span[sample]
    is_first = np.ones(len(row), np.bool_)
    is_first[1:] = (row[1:] != row[:-1]) | (span[1:] != span[:-1])
    totals = np.add.reduceat(run.value[sample], np.flatnonzero(is_first))
    kept = np.zeros(len(run.node), np.bool_)
    kept[sample] = band.holds(totals)[np.cumsum(is_first) - 1] & (span != 0)
    return kept
