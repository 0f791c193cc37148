"""Validation of pushed profiles. The checks run in this order:

1. The profile decodes and has a sample type.
2. Its timestamp is within the ingestion window.
3. Its size is within the limit. Where possible, this is checked before decoding.
4. Its number of samples is within the limit.
5. (Stacks that are too deep are not rejected; they are truncated later.)
6. The number of labels of each sample is within the limit.
7. Strings that are too long are truncated from the front, at a character boundary.
8. No location or function has id 0, and each sample has one value per sample type.
9. The first string is empty, and string indices are in range.
10. The sample types are distinct.

The rules and their order are Pyroscope's, except that these profiles are repaired instead of rejected:

* A long string is cut at a character boundary. Pyroscope may split a character and then reject the result.
* Invalid UTF-8 is replaced with U+FFFD.
* A dash in a sample type is replaced (see :mod:`ingest.profiles.pprof.normalize`).
* If all functions have id 0, as in early .NET profilers, they get the ids of the locations.
"""

from dataclasses import dataclass, replace

import numpy as np

from ingest.profiles.limits import Limits
from ingest.profiles.pprof import check_kernels as check
from ingest.profiles.pprof import wire_kernels as wire
from ingest.profiles.pprof.decode import DecodedProfile
from ingest.profiles.pprof.digest_kernels import digest_strings
from ingest.profiles.pprof.text_kernels import repair_texts
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import U64
from phlareweb.common.text.units import shown_ns

#: Each sample type is a series. Profilers send up to about 15.
MAX_SAMPLE_TYPES = 256


@dataclass(frozen=True, slots=True)
class ValidatedProfile:
    """The result of validating a decoded profile. Its tables may have been repaired in place."""

    decoded: DecodedProfile  #: after repairs
    time_ns: int  #: the profile's timestamp, or the current time if it has none
    string_digests: U64  #: uint64[S, 2]
    truncated_strings: int
    repaired_strings: int  #: number of strings that were not valid UTF-8
    repaired_text: str  #: the first of those strings, with U+FFFD for invalid bytes
    raw_bytes: int  #: uncompressed size of the message


def check_size(size_bytes: int, limits: Limits) -> Rejection | None:
    """Check the uncompressed size of a profile."""
    if size_bytes <= limits.max_profile_size_bytes:
        return None
    return Rejection(
        Reason.PROFILE_SIZE_LIMIT,
        f"the profile has more than {limits.max_profile_size_bytes} bytes uncompressed (max_profile_size_bytes)",
    )


def check_profile(decoded: DecodedProfile, limits: Limits, now_ns: int) -> ValidatedProfile | Rejection:
    """Validate a decoded profile. Truncates long strings and repairs function ids in place."""
    time_ns = int(decoded.header[wire.TIME_NANOS])
    if not 0 < decoded.type_count <= MAX_SAMPLE_TYPES:
        return _reject_malformed(
            f"the profile has {decoded.type_count} sample types, but must have 1 to {MAX_SAMPLE_TYPES}"
        )
    rejection = (
        check_window(time_ns, limits, now_ns)
        or check_size(len(decoded.raw), limits)
        or _check_sample_count(decoded.sample_count, limits)
    )
    if rejection is not None:
        return rejection
    report = np.zeros(3, np.int64)
    status = check.check_records(
        decoded.raw,
        decoded.types,
        decoded.samples,
        decoded.labels,
        decoded.mappings,
        decoded.locations,
        decoded.functions,
        decoded.strings,
        limits.max_profile_stacktrace_sample_labels,
        limits.max_profile_symbol_value_length,
        report,
    )
    if status != check.OK:
        return _broken_rule(status, int(report[check.INDEX]), int(report[check.NUMBER]), decoded, limits)
    digests = np.empty((len(decoded.strings), 2), np.uint64)
    size_bytes, repaired, first = len(decoded.raw), 0, ""
    if digest_strings(decoded.raw, decoded.strings, digests) >= 0:
        decoded, repaired, first = _with_valid_texts(decoded, limits)
        digest_strings(decoded.raw, decoded.strings, digests)
    truncated = int(report[check.TRUNCATED_STRINGS])
    return ValidatedProfile(
        decoded, time_ns if time_ns > 0 else now_ns, digests, truncated, repaired, first, size_bytes
    )


def _with_valid_texts(decoded: DecodedProfile, limits: Limits) -> tuple[DecodedProfile, int, str]:
    """Repair invalid UTF-8. Return the profile, the number of repaired strings and the first repaired string."""
    report = np.zeros(2, np.int64)
    texts = np.zeros(repair_texts(decoded.raw, decoded.strings, np.zeros(0, np.uint8), report), np.uint8)
    repair_texts(decoded.raw, decoded.strings, texts, report)
    raw = np.concatenate((decoded.raw, texts))
    raw.flags.writeable = False
    check.truncate_strings(raw, decoded.strings, limits.max_profile_symbol_value_length)
    count, first = report.tolist()
    repaired = replace(decoded, raw=raw)
    return repaired, count, repaired.string(first)


def check_window(time_ns: int, limits: Limits, now_ns: int) -> Rejection | None:
    """Check that a timestamp is within the ingestion window. Both bounds are exclusive; a missing timestamp passes."""
    if time_ns <= 0:
        return None
    oldest = now_ns - limits.reject_older_than_ns if limits.reject_older_than_ns else -1
    newest = now_ns + limits.reject_newer_than_ns if limits.reject_newer_than_ns else time_ns + 1
    if oldest < time_ns < newest:
        return None
    bound = (
        f"before {shown_ns(oldest)} UTC (reject_older_than)"
        if time_ns <= oldest
        else f"after {shown_ns(newest)} UTC (reject_newer_than)"
    )
    return Rejection(
        Reason.NOT_IN_INGESTION_WINDOW,
        f"the profile is from {shown_ns(time_ns)} UTC, outside of the ingestion window: nothing {bound} is accepted",
    )


def _check_sample_count(count: int, limits: Limits) -> Rejection | None:
    if count <= limits.max_profile_stacktrace_samples:
        return None
    return Rejection(
        Reason.SAMPLES_LIMIT,
        f"the profile has {count} samples, at most {limits.max_profile_stacktrace_samples} are allowed "
        "(max_profile_stacktrace_samples)",
    )


def _broken_rule(status: int, index: int, number: int, decoded: DecodedProfile, limits: Limits) -> Rejection:
    """Convert an error status of ``check_records`` to a rejection."""
    if status == check.SAMPLE_LABELS:
        return Rejection(
            Reason.SAMPLE_LABELS_LIMIT,
            f"sample {index} has {number} labels, at most {limits.max_profile_stacktrace_sample_labels} are allowed "
            "(max_profile_stacktrace_sample_labels)",
        )
    strings = len(decoded.strings)
    messages = {
        check.ZERO_LOCATION_ID: f"location {index} has id 0",
        check.ZERO_FUNCTION_ID: f"function {index} has id 0",
        check.VALUE_COUNT: f"sample {index} has {number} values for {decoded.type_count} sample types",
        check.FIRST_STRING: "the first entry of the string table must be the empty string",
        check.TYPE_STRING: f"sample type {index} refers to string {number}, but there are only {strings} strings",
        check.LABEL_STRING: f"label {index} refers to string {number}, but there are only {strings} strings",
        check.MAPPING_STRING: f"mapping {index} refers to string {number}, but there are only {strings} strings",
        check.FUNCTION_STRING: f"function {index} refers to string {number}, but there are only {strings} strings",
    }
    return _reject_malformed(messages[status])


def _reject_malformed(why: str) -> Rejection:
    return Rejection(Reason.MALFORMED_PROFILE, f"malformed profile: {why}")
