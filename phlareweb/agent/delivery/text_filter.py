"""The filter that all frames and sample labels pass when they are encoded, whichever hook has produced them."""

from __future__ import annotations

from functools import lru_cache
from itertools import chain
from operator import itemgetter

from phlareweb.agent.delivery.accumulator import add_samples
from phlareweb.agent.delivery.profiles import Frame, LabelPairs, Samples
from phlareweb.agent.redaction import public_file, public_text


def public_samples(samples: Samples) -> Samples:
    """Return the samples without secrets. Those that become equal are added up; the argument is not modified."""
    frames = list(set(chain.from_iterable(map(itemgetter(0), samples))))
    label_sets = list(set(map(itemgetter(1), samples)))
    if list(map(_public_frame, frames)) == frames and list(map(_public_labels, label_sets)) == label_sets:
        return samples
    filtered: Samples = {}
    for (stack, labels), values in samples.items():
        add_samples(filtered, {(tuple(map(_public_frame, stack)), _public_labels(labels)): values})
    return filtered


@lru_cache(maxsize=16_384)
def _public_frame(frame: Frame) -> Frame:
    name, file, line = frame
    public = public_text(name), public_file(file), line
    return frame if public == frame else public  # the cache then holds no second tuple


@lru_cache(maxsize=1024)
def _public_labels(labels: LabelPairs) -> LabelPairs:
    return tuple([(name, public_text(value)) for name, value in labels])
