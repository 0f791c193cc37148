"""Applies :mod:`ingest.profiles.cpu_estimate` to the replies of all sources."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

import msgspec
import numpy as np

from ingest.profiles.cpu_estimate import (
    SampledTime,
    estimate_cpu_time,
    estimated_sums,
    for_any_type,
    has_time_between_samples,
)
from ingest.profiles.function_sums import FunctionSums
from ingest.profiles.labels.selector import matchers_to_json
from ingest.profiles.stacks.columns import StackProfile
from ingest.profiles.stacks.symbols import merge_profiles
from ingest.profiles.stacks.weighted_sum import merge_weighted
from ingest.querier.observations import sums_of
from ingest.querier.types import Selection
from ingest.query_executor.messages import PointsReply, ReadOp, ReadReply, ReadRequest, i64_bytes
from ingest.query_executor.sampled_rows import Term
from ingest.query_executor.slices import merged_profiles
from ingest.storage.parts.sample_sums import with_chosen_stacks
from ingest.storage.parts.totals import Totals
from phlareweb.common.profiles.call_types import CPU_SURPLUS, CPU_TIME


def with_surplus(sel: Selection) -> Selection:
    """Extend a selection of CPU time, so that each stack has the whole weight of its samples."""
    if sel.profile_type != CPU_TIME or (matchers := for_any_type(sel.matchers)) is None:
        return sel
    return replace(sel, matchers=matchers, added_types=(*sel.added_types, CPU_SURPLUS))


def estimating(sel: Selection, request: ReadRequest) -> ReadRequest | None:
    """Return the request that also reads what the estimate needs, or None if the stored values are the result.

    They are for totals, which the estimate preserves, and for single profiles and spans, which a surplus does not name.
    """
    choice = request.choice
    if choice.profile_ids or choice.spans or choice.traces or choice.band:
        return None
    is_of_stacks = request.op is ReadOp.MERGE or (choice.picks_stacks and request.weighting is None)
    if not is_of_stacks or (extended := with_surplus(sel)) is sel:
        return None
    matchers = matchers_to_json(extended.conditions)
    weighting = request.weighting and msgspec.structs.replace(request.weighting, matchers=matchers)
    return msgspec.structs.replace(request, matchers=matchers, weighting=weighting, estimates=True)


def merge_replies(
    request: ReadRequest, replies: Sequence[ReadReply]
) -> tuple[StackProfile | None, float, list[FunctionSums]]:
    """Like :func:`merged_profiles`, with the estimate. Also return the observations, if they were requested."""
    other, other_weight = merged_profiles(replies)
    sampled_replies = [sampled for reply in replies for sampled in reply.sampled]
    is_whole = request.estimates and not request.choice.depends_on_stacks
    if is_whole and other is not None and has_time_between_samples(other):
        # A source cannot recognize the profiler's rows if they have neither their label `process` nor a surplus.
        sampled_replies, replies, other = [*sampled_replies, *replies], (), None
    sampled, weight = merged_profiles(sampled_replies)
    if sampled is None:
        return other, other_weight, sums_of(replies, other_weight)
    profile, time = estimate_cpu_time(sampled)
    if request.choice.depends_on_stacks:
        profile = with_chosen_stacks(profile.symbols, profile.node_self.copy(), request.by_name, request.choice)
    if other is not None and weight:
        profile, weight = merge_weighted([(profile, weight), (other, other_weight)])
    elif other is not None:
        profile = merge_profiles([profile, other])
    observed = [estimated_sums(sums, time) for sums in sums_of(sampled_replies, weight)]
    return profile, weight, observed + sums_of(replies, weight)


def point_corrections(replies: Sequence[ReadReply]) -> Iterator[PointsReply]:
    """Yield what must be added to a timeline of some stacks. Each group then adds up to its own flame graph."""
    tables = [table.decoded() for reply in replies for sampled in reply.sampled for table in sampled.totals]
    if not tables:
        return
    terms = Totals.together(tables)
    bounds = np.searchsorted(terms.group, np.arange(len(terms.groups) + 1))
    for labels, start, end in zip(terms.groups, bounds[:-1], bounds[1:], strict=True):
        steps, column = np.unique(terms.step[start:end], return_inverse=True)
        table = np.zeros((len(terms.leaves), len(steps)), np.int64)
        table[terms.leaf[start:end], column] = terms.total[start:end]
        by_term = dict(zip(terms.leaves, table, strict=True))
        time = SampledTime(*(int(by_term[term].sum()) for term in (Term.STORED, Term.SURPLUS, Term.BETWEEN)))
        change = np.rint(by_term[Term.SELECTED_WEIGHT] * time.factor).astype(np.int64) - by_term[Term.SELECTED_VALUE]
        if time.needs_estimate and len(changed := np.flatnonzero(change)):
            no_profiles = i64_bytes(np.zeros_like(changed))
            yield PointsReply(list(labels), i64_bytes(steps[changed]), i64_bytes(change[changed]), no_profiles)
