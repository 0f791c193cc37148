"""Sums over the samples of a part's rows. Heads and blocks share this code and differ only in how they
store samples.
"""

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
from ingest.storage.parts.node_sums import NodeSums
from ingest.storage.parts.sample_kernels import match_traces, row_totals, span_totals


@dataclass(frozen=True, slots=True)
class SampleRun:
    """Contiguous sample arrays, and the positions of the requested rows within them."""

    at: I64  #: int64[r], index of each row in the request
    offset: I64  #: int64[r], first sample of each row
    count: I64  #: int64[r], number of samples in each row
    node: U32  #: uint32[n]
    value: I64  #: int64[n]
    span: U64  #: uint64[n], 0 = none; or uint64[0] if absent or not requested
    trace: U64  #: uint64[n, 2], zeros = none; or uint64[0, 2] if absent or not requested


class SampleSource(Protocol):
    """Access to the samples and symbols of a part."""

    @property
    def node_count(self) -> int:
        """Exclusive upper bound for the node numbers in samples."""

    def symbols(self) -> Symbols:
        """Return the symbols that the samples' node numbers refer to."""

    def symbols_for(self, nodes: I64) -> tuple[Symbols, U32]:
        """Return symbols whose tree has only ``nodes`` and their ancestors, and the numbers of ``nodes`` in it."""

    def known_sums(self, row_index: I64, sums: NodeSums) -> I64:
        """Add any precomputed sums for these rows to ``sums``. Return the rows whose samples must still be read."""

    def runs(self, row_index: I64, with_spans: bool, with_traces: bool) -> Iterator[SampleRun]:
        """Return the samples of these rows as runs (contiguous arrays). Each row is in exactly one run."""


@dataclass(frozen=True, slots=True)
class SpanTotals:
    """The total value of each span in each row, as columns of equal length."""

    row: I64  #: index of the row in the request
    span: U64  #: never 0
    trace: U64  #: uint64[n, 2], zeros = none; the trace of one of the span's samples
    value: I64


def merge_samples(part: SampleSource, row_index: I64, by_name: bool, choice: SampleFilter) -> StackProfile:
    """Sum these rows' values per stack. See :meth:`ingest.storage.parts.part.Part.merge`."""
    sums = NodeSums(part.node_count)
    if choice.picks_spans or choice.traces:
        for run in part.runs(row_index, choice.picks_spans, bool(choice.traces)):
            sums.add_selected(run.node, run.value, run.offset, run.count, _sample_mask(run, choice))
    else:
        for run in part.runs(part.known_sums(row_index, sums), False, False):
            sums.add_rows(run.node, run.value, run.offset, run.count)
    nodes, values = sums.drain()
    symbols, numbers = part.symbols_for(nodes)
    node_self = np.zeros(symbols.node_count, np.int64)
    node_self[numbers] = values
    return with_chosen_stacks(symbols, node_self, by_name, choice)


def with_chosen_stacks(symbols: Symbols, node_self: I64, by_name: bool, choice: SampleFilter) -> StackProfile:
    """Apply the parts of a filter that depend on stacks. This modifies ``node_self``."""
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
    """Sum the values of each row. See :meth:`ingest.storage.parts.part.Part.row_totals`."""
    totals = np.zeros(len(row_index), np.int64)
    nodes = _nodes(part, choice)
    for run in part.runs(row_index, choice.picks_spans, bool(choice.traces)):
        row_totals(run.node, run.value, _sample_mask(run, choice), nodes, run.offset, run.count, run.at, totals)
    return totals


def totals_of_spans(part: SampleSource, row_index: I64, choice: SampleFilter) -> Iterator[SpanTotals]:
    """Sum the values of each span in each row. See :meth:`ingest.storage.parts.part.Part.span_totals`."""
    nodes = _nodes(part, choice)
    for run in part.runs(row_index, True, True):
        if len(run.span):
            row, sample, value = span_totals(
                run.node, run.value, run.span, _sample_mask(run, choice), nodes, run.offset, run.count
            )
            trace = run.trace[sample] if len(run.trace) else np.zeros((len(sample), 2), np.uint64)
            yield SpanTotals(run.at[row], run.span[sample], trace, value)


def _nodes(part: SampleSource, choice: SampleFilter) -> NDArray[np.bool_]:
    """Return a boolean mask of the nodes that the filter ``choice`` selects, or an empty array if it
    selects all nodes.
    """
    return selected_nodes(part.symbols(), choice) if choice.picks_stacks else np.zeros(0, np.bool_)


def _sample_mask(run: SampleRun, choice: SampleFilter) -> NDArray[np.bool_]:
    """Return a boolean mask of the samples that the filter ``choice`` selects, or an empty array if it selects all
    samples.
    """
    if not (choice.picks_spans or choice.traces):
        return np.zeros(0, np.bool_)
    mask = np.ones(len(run.node), np.bool_)
    if choice.spans:
        mask &= np.isin(run.span, np.array(choice.spans, np.uint64)) if len(run.span) else False
    if choice.traces:
        wanted = np.frombuffer(b"".join(choice.traces), ">u8").reshape(-1, 2).astype(np.uint64)
        mask &= match_traces(run.trace, wanted) if len(run.trace) else False
    if choice.span_band is not None:
        mask &= _of_spans_in(run, choice.span_band) if len(run.span) else False
    return mask


def _of_spans_in(run: SampleRun, band: Band) -> NDArray[np.bool_]:
    """Return a bool[n] mask that selects the samples of each span whose total is within ``band``.

    A span's total is computed separately for each row.
    """
    row = np.repeat(np.arange(len(run.count)), run.count)
    sample = np.arange(len(row)) + (run.offset - (np.cumsum(run.count) - run.count))[row]
    sample = sample[np.lexsort((run.span[sample], row))]
    span = run.span[sample]
    is_first = np.ones(len(row), np.bool_)
    is_first[1:] = (row[1:] != row[:-1]) | (span[1:] != span[:-1])
    totals = np.add.reduceat(run.value[sample], np.flatnonzero(is_first))
    mask = np.zeros(len(run.node), np.bool_)
    mask[sample] = band.holds(totals)[np.cumsum(is_first) - 1] & (span != 0)
    return mask
