"""Parses one series written in selector syntax: ``process_cpu{service_name="web", pod="web-1"}``."""

from ingest.profiles.labels.labels import ROW_LABELS, sort_labels, validate_labels, without_directives
from ingest.profiles.labels.selector import parse_selector
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import Labels


def parse_series(text: str, limits: Limits) -> Labels | Rejection:
    """Parse the labels that determine a series' placement on the ring.

    The text must give every label that the series has after relabelling, with its exact value, because all labels
    affect placement. Labels that the server adds, such as ``__profile_type__``, are removed, so a series can be pasted
    from a listing.
    """
    matchers = parse_selector(text)
    if isinstance(matchers, Rejection):
        return matchers
    for matcher in matchers:
        if matcher.op != "=":
            return Rejection(
                Reason.BAD_SELECTOR,
                f"{matcher.name}{matcher.op} can match several series. Give all labels of one series, each "
                'in the form name="value"',
            )
    labels = sort_labels(
        (matcher.name, matcher.value) for matcher in matchers if matcher.value and matcher.name not in ROW_LABELS
    )
    stored = without_directives(labels)
    return validate_labels(stored, limits) or stored
