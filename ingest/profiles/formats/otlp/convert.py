"""Converts OpenTelemetry profiles to pprof, one message per profile and service.

The conversion follows Pyroscope's rules, except where they lose data:

* The sample attribute ``service.name`` splits a profile, because a host-wide agent sends many services in one profile.
* The service is that attribute, else the resource's ``service.name``, else ``unknown_service:<executable>``.
* Resource, scope and profile attributes become series labels, and sample attributes become sample labels; see
  :mod:`ingest.profiles.formats.otlp.attributes`. A link becomes ``span_id`` and ``trace_id``.
* The values of a sample are summed. If it has none, each of its timestamps counts as 1.
* Profile names are chosen by :mod:`ingest.profiles.formats.otlp.naming`.

The revision is detected before decoding, because wrong field numbers produce wrong data rather than errors. A profile
with an invalid index is rejected, whereas Pyroscope repairs it. Requests are limited to 32 MiB, because crafted tables
can expand twentyfold.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import pairwise

import numpy as np

from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.otlp.attributes import is_label_name, read_attributes, value_text
from ingest.profiles.formats.otlp.build import build_tables, location_count, select_lists
from ingest.profiles.formats.otlp.decode import PROBLEMS, DecodedRequest, OtlpProfile, OtlpSamples, decode_request
from ingest.profiles.formats.otlp.naming import OtlpProfileType, name_profile
from ingest.profiles.formats.otlp.references import sound_stacks
from ingest.profiles.labels.labels import DEFAULT_SERVICE_NAME, LABEL_DELTA, LABEL_NAME, LABEL_SERVICE_NAME
from ingest.profiles.pprof.message import PprofMessage, encode_message
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import I64, SampleType

LABEL_OTEL = "__otel__"

SERVICE_NAME, EXECUTABLE_NAME = "service.name", "process.executable.name"
#: Used for profiles without a duration.
DEFAULT_DURATION_NS = 10_000_000_000

#: Numbers of the fields Resource.attributes and InstrumentationScope.attributes.
_RESOURCE_ATTRIBUTES, _SCOPE_ATTRIBUTES = 1, 3

#: Maximum ratio of output size to request size. Profiles share the request's dictionary, but each converted profile
#: gets a copy of the entries that it uses. Real requests have a ratio of 1 to 3.
MAX_GROWTH = 16
#: Output up to this total size is accepted regardless of the ratio, which is higher if a collector sends thousands of
#: services that run the same code.
_GROWTH_FLOOR_BYTES = 128 << 20

_MAX_VALUE = (1 << 63) - 1


@dataclass(frozen=True, slots=True)
class ConvertedRequest:
    """The result of converting a request: the converted profiles, and the profiles that were rejected."""

    profiles: tuple[ConvertedProfile, ...]
    sources: tuple[int, ...]  #: for each of ``profiles``, the index of its source profile in the request
    rejected: tuple[tuple[int, Rejection], ...]  #: index and rejection of each unreadable profile
    empty: int  #: number of profiles without samples
    profile_count: int  #: number of profiles in the request


def convert_otlp(data: bytes, max_profile_bytes: int) -> ConvertedRequest | Rejection:
    """Convert an uncompressed ``ExportProfilesServiceRequest``.

    Before a profile is encoded, its minimum size is estimated as one byte per stack entry, and checked against
    ``max_profile_bytes``.
    """
    decoded = decode_request(data)
    if isinstance(decoded, Rejection):
        return decoded
    converter = _Converter(decoded, max_profile_bytes)
    budget_bytes = max(_GROWTH_FLOOR_BYTES, MAX_GROWTH * len(data))
    profiles: list[ConvertedProfile] = []
    sources: list[int] = []
    rejected: list[tuple[int, Rejection]] = []
    empty = 0
    for number, profile in enumerate(decoded.profiles):
        converted = converter.convert(profile)
        if isinstance(converted, Rejection):
            rejected.append((number, converted))
            continue
        empty += profile.samples.start == profile.samples.stop
        for part in converted:
            budget_bytes -= len(part.pprof)
            if budget_bytes < 0:
                return _too_much_growth(len(data))
            profiles.append(part)
            sources.append(number)
    return ConvertedRequest(tuple(profiles), tuple(sources), tuple(rejected), empty, len(decoded.profiles))


class _Converter:
    """Converts the profiles of one request, caching the labels that they share."""

    def __init__(self, decoded: DecodedRequest, max_profile_bytes: int) -> None:
        self._decoded = decoded
        self._dictionary = decoded.dictionary
        self._max_profile_bytes = max_profile_bytes
        self._stacks = sound_stacks(decoded.dictionary)
        self._labels: dict[int, tuple[str, str] | None] = {}
        self._shared: dict[tuple[int, int], dict[str, str] | Rejection] = {}
        self._service_indexes, self._service_of = self._find_services()
        self._services = list(self._service_indexes)

    def _find_services(self) -> tuple[dict[str, int], I64]:
        """Find the service names among the dictionary's attributes.

        Returns the index of each service name, and the index for each attribute. That is 0 if the attribute is not a
        service name.
        """
        keys = self._dictionary.attribute_keys
        is_service = np.isin(
            keys, [key for key in np.unique(keys).tolist() if self._dictionary.text(key) == SERVICE_NAME]
        )
        services, service_of = {"": 0}, np.zeros(max(1, len(keys)), np.int64)
        for attribute in np.flatnonzero(is_service).tolist():
            _, name = self._label_of(attribute) or ("", "")
            service_of[attribute] = services.setdefault(name, len(services))
        return services, service_of

    def convert(self, profile: OtlpProfile) -> Iterable[ConvertedProfile] | Rejection:
        """Return one message per service of a profile, or none if it has no samples. They are built on demand."""
        samples = self._samples(profile.samples)
        if samples is None or isinstance(samples, Rejection):
            return samples or []
        labels = self._series_labels(profile)
        if isinstance(labels, Rejection):
            return labels
        naming = self._naming(profile)
        if not naming.name:
            return _reject_malformed("the profile has neither a sample type nor a period type")
        if location_count(self._stacks, samples.stack) > self._max_profile_bytes:
            return Rejection(
                Reason.PROFILE_SIZE_LIMIT,
                "the profile exceeds the size limit (max_profile_size_bytes): its stacks have more than "
                f"{self._max_profile_bytes} locations in total, and each location takes at least one byte",
            )
        if naming.is_counted_in_periods:
            largest = max(int(samples.value.max()), -int(samples.value.min()))
            if largest > _MAX_VALUE // naming.period:
                return _reject_malformed("a sample value multiplied by the period does not fit in 64 bits")
            samples.value[:] *= naming.period
        return (
            self._message(profile, naming, labels, service, part) for service, part in self._by_service(samples, labels)
        )

    def _samples(self, rows: slice) -> OtlpSamples | Rejection | None:
        """Return the samples at ``rows``. Returns a rejection if a sample is invalid, and None if there are
        no samples.
        """
        if rows.start == rows.stop:
            return None
        sent, problems = self._decoded.samples, self._decoded.problems[rows]
        if problems.any():
            at = int(np.flatnonzero(problems)[0])
            return _reject_malformed(f"sample {at} {PROBLEMS[problems[at]]}")
        stack, link = sent.stack[rows], sent.link[rows]
        offsets = sent.attribute_offsets[rows.start : rows.stop + 1]
        attributes = sent.attributes[offsets[0] : offsets[-1]]
        is_inside = (stack >= 0) & (stack < len(self._stacks.is_sound))
        if not is_inside.all() or not self._stacks.is_sound[stack].all():
            return _reject_malformed("the stack of a sample refers to an entry that is not in the dictionary")
        if ((link < 0) | (link >= max(1, self._dictionary.link_count))).any():
            return _reject_malformed("the span link of a sample is not in the dictionary")
        if ((attributes < 0) | (attributes >= max(1, self._dictionary.attribute_count))).any():
            return _reject_malformed("an attribute of a sample is not in the dictionary")
        return OtlpSamples(stack, link, sent.value[rows], attributes, offsets - offsets[0])

    def _naming(self, profile: OtlpProfile) -> OtlpProfileType:
        sample_type, period_type = (
            SampleType(*map(self._dictionary.text, kind)) for kind in (profile.sample_type, profile.period_type)
        )
        return name_profile(sample_type, period_type, profile.period)

    def _series_labels(self, profile: OtlpProfile) -> dict[str, str] | Rejection:
        """Merge the labels of resource, scope and profile.

        On a conflict, resource labels take precedence over scope labels, and scope labels over profile labels.
        """
        labels: dict[str, str] = {}
        for (start, end), field in ((profile.resource, _RESOURCE_ATTRIBUTES), (profile.scope, _SCOPE_ATTRIBUTES)):
            read = self._shared.get((start, end))
            if read is None:
                read = read_attributes(self._dictionary.data, start, end, field, self._dictionary.text)
                self._shared[start, end] = read
            if isinstance(read, Rejection):
                return read
            labels = {**read, **labels}
        for attribute in self._decoded.profile_attributes[profile.attributes].tolist():
            if not 0 <= attribute < max(1, self._dictionary.attribute_count):
                return _reject_malformed("an attribute of the profile is not in the dictionary")
            label = self._label_of(attribute)
            if label is not None:
                labels.setdefault(*label)
        return labels

    def _by_service(self, samples: OtlpSamples, labels: dict[str, str]) -> Iterator[tuple[str, OtlpSamples]]:
        """Split samples by their service attribute. Samples without that attribute belong to the resource's service."""
        executable = labels.get(EXECUTABLE_NAME)
        unnamed = f"{DEFAULT_SERVICE_NAME}:{executable}" if executable else DEFAULT_SERVICE_NAME
        default = labels.get(SERVICE_NAME) or unnamed
        named = self._service_of[samples.attributes]
        named[named == self._service_indexes.get(default, 0)] = 0
        if not named.any():
            yield default, samples
            return
        sample = np.repeat(np.arange(len(samples.stack)), np.diff(samples.attribute_offsets))
        of_sample = np.zeros(len(samples.stack), np.int64)
        of_sample[sample[named != 0]] = named[named != 0]
        offsets = np.zeros(len(of_sample) + 1, np.int64)
        np.cumsum(np.bincount(sample[named == 0], minlength=len(of_sample)), out=offsets[1:])
        unnamed_samples = OtlpSamples(
            samples.stack, samples.link, samples.value, samples.attributes[named == 0], offsets
        )
        order = np.argsort(of_sample, kind="stable")
        indexes, firsts = np.unique(of_sample[order], return_index=True)
        for index, (first, end) in zip(indexes.tolist(), pairwise([*firsts.tolist(), len(order)]), strict=True):
            yield self._services[index] or default, _select_samples(unnamed_samples, order[first:end])

    def _message(
        self, profile: OtlpProfile, naming: OtlpProfileType, labels: dict[str, str], service: str, samples: OtlpSamples
    ) -> ConvertedProfile:
        own = {
            LABEL_NAME: naming.name,
            LABEL_DELTA: "false",
            LABEL_OTEL: "true",
            LABEL_SERVICE_NAME: service,
        }
        tables = build_tables(self._dictionary, self._stacks, samples, self._label_of)
        message = PprofMessage(
            sample_types=(naming.sample_type,),
            period_type=naming.period_type,
            period=naming.period,
            time_ns=profile.time_ns,
            duration_ns=profile.duration_ns or DEFAULT_DURATION_NS,
            strings=tables.strings,
            functions=tables.functions,
            locations=tables.locations,
            samples=tables.samples,
            mappings=tables.mappings,
        )
        return ConvertedProfile(tuple({**labels, **own}.items()), encode_message(message))

    def _label_of(self, attribute: int) -> tuple[str, str] | None:
        """Return the label for a dictionary attribute, or None if it is empty or cannot be converted."""
        if attribute not in self._labels:
            is_there = attribute < self._dictionary.attribute_count
            self._labels[attribute] = self._read_label(attribute) if is_there else None
        return self._labels[attribute]

    def _read_label(self, attribute: int) -> tuple[str, str] | None:
        name = self._dictionary.text(int(self._dictionary.attribute_keys[attribute]))
        start, end = self._dictionary.attribute_values[:, attribute].tolist()
        value = value_text(self._dictionary.data, start, end, self._dictionary.text)
        return (name, value) if is_label_name(name) and value else None


def _select_samples(samples: OtlpSamples, rows: I64) -> OtlpSamples:
    offsets, selected = select_lists(samples.attribute_offsets, rows)
    return OtlpSamples(
        samples.stack[rows], samples.link[rows], samples.value[rows], samples.attributes[selected], offsets
    )


def _reject_malformed(why: str) -> Rejection:
    return Rejection(Reason.MALFORMED_PROFILE, f"malformed profile: {why}")


def _too_much_growth(request_bytes: int) -> Rejection:
    return Rejection(
        Reason.BODY_SIZE_LIMIT_EXCEEDED,
        f"Copying the shared symbols into each profile would expand this request of {request_bytes} bytes more than "
        f"{MAX_GROWTH} times; nothing was stored. Send fewer profiles at once.",
    )
