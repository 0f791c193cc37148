"""Fields were renumbered between releases. A request is either decoded with the right numbers or rejected."""

import pytest

from ingest.profiles.formats.otlp.convert import ConvertedRequest, convert_otlp
from ingest.profiles.reasons import Reason, Rejection
from tests.support.formats.otlp.requests import Request, labels_of, parsed, sample_labels

#: Values, number of timestamps, attributes and link.
Sample = tuple[list[int], int, list[int], int]

BOTH = ("current", "previous")
ONE_BY_ONE = ("current unpacked", "previous unpacked")
#: The encodings in which a request is sent, and its samples.
SENT: dict[str, tuple[tuple[str, ...], list[Sample]]] = {
    "values and attributes": (BOTH, [([5], 1, [1, 2], 0)]),
    "values and a link": (BOTH, [([5], 1, [], 1)]),
    "timestamps, attributes and a link": (BOTH, [([], 2, [1], 1)]),
    "one sample of many gives it away": (BOTH, [([], 2, [1, 2], 0), ([], 2, [1, 2], 0), ([7], 1, [2], 0)]),
    "only a link": (BOTH, [([], 2, [], 1)]),
    "only timestamps": (BOTH, [([], 3, [], 0)]),
    "attributes would be taken for nanoseconds": (BOTH, [([123_456, 7], 2, [1, 2], 0)]),
    "values that only together fit 64 bits": (BOTH, [([1 << 62, 1 << 62, -5], 1, [1], 0), ([-1], 1, [1], 0)]),
    # If only field 2 is present, the revision under which the samples are valid is chosen.
    "a value without a time": (("previous",), [([5], 0, [], 0)]),
    "one without is enough": (("previous",), [([1], 1, [], 0), ([2], 0, [], 0)]),
    "no such attribute": (("previous",), [([5000], 1, [], 0)]),
    "the attribute that is none": (("previous",), [([0], 1, [], 0)]),
    "an attribute twice": (("previous",), [([1, 1], 2, [], 0)]),
    "more times than attributes": (("current",), [([], 3, [1, 2], 0)]),
    "fewer times than attributes": (("current",), [([], 1, [1, 2], 0)]),
    "as many times as attributes": (("current",), [([], 2, [1, 2], 0)]),
    # Lists may be sent unpacked.
    "a value": (ONE_BY_ONE, [([5], 0, [], 0)]),
    "a value and an attribute": (ONE_BY_ONE, [([5], 0, [1], 0)]),
    "a value that could be a link, among others": (ONE_BY_ONE, [([1], 0, [1], 0), ([9], 0, [1], 0)]),
    "values": (ONE_BY_ONE, [([5, 7], 0, [], 0)]),
    "values, attributes and a link": (ONE_BY_ONE, [([5, 7], 0, [1, 2], 1)]),
    "a value for each time": (ONE_BY_ONE, [([5, 7], 2, [1], 0)]),
}
LABELS = {1: ("thread.name", "a"), 2: ("thread.id", "1")}
LINK = {"trace_id": (b"t" * 16).hex(), "span_id": (b"s" * 8).hex()}


def request(revision: str, samples: list[Sample]) -> bytes:
    made = Request(revision)
    made.attribute("thread.name", "a")
    made.attribute("thread.id", 1)
    made.link(b"t" * 16, b"s" * 8)
    stack = made.stack(made.location("main"))
    profile = made.profile(("off_cpu", "nanoseconds"))
    for values, timestamps, attributes, link in samples:
        profile.samples.add(
            stack_index=stack,
            values=values,
            timestamps_unix_nano=range(timestamps),
            attribute_indices=attributes,
            link_index=link,
        )
    return made.encoded()


@pytest.mark.parametrize(("sent", "name"), [(sent, name) for name, (every, _) in SENT.items() for sent in every])
def test_samples_are_decoded_with_the_field_numbers_of_their_revision(sent: str, name: str) -> None:
    _, samples = SENT[name]
    converted = convert_otlp(request(sent, samples), 1000)
    assert isinstance(converted, ConvertedRequest), converted
    profile = parsed(converted.profiles[0])
    assert [sample.value[0] for sample in profile.sample] == [
        sum(values) if values else times for values, times, _, _ in samples
    ]
    assert sample_labels(profile) == [
        dict(LABELS[one] for one in attributes) | (LINK if link else {}) for _, _, attributes, link in samples
    ]


def test_profile_attributes_are_decoded_in_every_revision() -> None:
    for revision in ("current", "previous", "older"):
        made = Request(revision)
        profile = made.profile(("off_cpu", "nanoseconds"))
        profile.attribute_indices.append(made.attribute("env", "prod"))
        profile.profile_id = bytes(range(16))
        profile.samples.add(stack_index=made.stack(made.location("main")), values=[1], attribute_indices=[1])

        (one,) = convert_otlp(made.encoded(), 1000).profiles

        assert labels_of(one)["env"] == "prod", revision


OLD = {
    "1.7: samples name a range of locations": b"\x12\x06\x08\x01\x10\x02\x1a\x00",
    "1.7: timestamps are field 6": b"\x12\x04\x32\x02\x01\x02",
}


@pytest.mark.parametrize("name", OLD)
def test_releases_before_1_8_are_rejected_by_name(name: str) -> None:
    profile = OLD[name]
    scope = b"\x12" + bytes([len(profile)]) + profile
    resource = b"\x12" + bytes([len(scope)]) + scope
    result = convert_otlp(b"\x0a" + bytes([len(resource)]) + resource + b"\x12\x02\x2a\x00", 1000)
    assert isinstance(result, Rejection)
    assert (result.reason, "before 1.8" in result.message) == (Reason.MALFORMED_PROFILE, True)


def test_request_without_a_dictionary_is_rejected_as_older_than_1_8() -> None:
    made = Request()
    made.profile().samples.add(values=[1])
    made.message.ClearField("dictionary")
    result = convert_otlp(made.encoded(), 1000)
    assert isinstance(result, Rejection)
    assert "before 1.8" in result.message


def test_samples_of_both_revisions_are_rejected() -> None:
    made = Request("previous")
    made.profile().samples.add(values=[1], attribute_indices=[1])
    request_of_both = made.encoded() + request("current", [([5], 1, [], 0)])
    result = convert_otlp(request_of_both, 1000)
    assert isinstance(result, Rejection)
    assert "match no supported OTLP release" in result.message
