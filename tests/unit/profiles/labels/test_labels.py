"""Series labels: validation, and the forms in which labels are hashed, stored and shown."""

import pytest
import xxhash
from hypothesis import given
from hypothesis import strategies as st

from ingest.profiles.labels.labels import (
    describe_labels,
    fingerprint,
    go_quote,
    label_value,
    placement_string,
    prepare_series_labels,
    row_labels,
    sort_labels,
    split_session,
    validate_labels,
    validate_metric_labels,
    with_sample_labels,
    without_directives,
)
from ingest.profiles.limits import DEFAULT_LIMITS, Limits
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import Labels

NAME = ("__name__", "process_cpu")
SERVICE = ("service_name", "web")


def prepared(*pairs: tuple[str, str], limits: Limits = DEFAULT_LIMITS) -> Labels:
    found = prepare_series_labels(pairs, limits)
    assert not isinstance(found, Rejection), found
    return found


def rejected(*pairs: tuple[str, str], limits: Limits = DEFAULT_LIMITS) -> Rejection:
    found = prepare_series_labels(pairs, limits)
    assert isinstance(found, Rejection), found
    return found


def test_labels_are_sorted_by_name() -> None:
    assert prepared(SERVICE, ("b", "2"), NAME, ("a", "1")) == (NAME, ("a", "1"), ("b", "2"), SERVICE)


def test_a_series_without_service_is_filed_under_unknown_service() -> None:
    assert prepared(NAME) == (NAME, ("service_name", "unknown_service"))


@pytest.mark.parametrize("sent", ["0123456789abcdef", "worker 7", "x" * 5000])
def test_a_session_has_sixteen_digits_and_does_not_count_against_limits(sent: str) -> None:
    limits = Limits(max_label_names_per_series=2)
    others, [(_, session)] = split_session(prepared(NAME, SERVICE, ("__session_id__", sent), limits=limits), limits)
    assert (others, len(bytes.fromhex(session))) == ((NAME, SERVICE), 8)


@pytest.mark.parametrize("name", ["__delta__", "__order__"])
def test_directive_labels_are_visible_to_rules_and_not_stored(name: str) -> None:
    found = prepared(NAME, SERVICE, (name, "false"))
    assert dict(found)[name] == "false"
    assert without_directives(found) == (NAME, SERVICE)


def test_directive_labels_do_not_count_against_the_limit() -> None:
    assert prepared(NAME, SERVICE, ("__delta__", "false"), limits=Limits(max_label_names_per_series=2))


RULES = "- {action: labeldrop, regex: 'x.*'}"


def test_tenant_rules_see_invalid_labels_and_may_fix_them() -> None:
    limits = Limits(ingestion_relabeling_rules=RULES, max_label_names_per_series=2, max_label_value_length=12)
    assert ("x", "a" * 13) in prepared(NAME, SERVICE, ("x", "a" * 13), limits=limits)


@pytest.mark.parametrize(
    ("pairs", "reason"),
    [
        pytest.param([(f"x{i}", "") for i in range(256)], Reason.MAX_LABEL_NAMES_PER_SERIES, id="too many"),
        pytest.param([("x", "a" * 65_537)], Reason.LABEL_VALUE_TOO_LONG, id="a value too long"),
        pytest.param([("x" * 4097, "")], Reason.LABEL_NAME_TOO_LONG, id="a name too long"),
        pytest.param([("x", "\udcff")], Reason.INVALID_LABELS, id="bytes that are no text"),
        pytest.param([("x", "1"), ("x", "2")], Reason.DUPLICATE_LABEL_NAMES, id="a name twice"),
    ],
)
def test_labels_passed_to_rules_are_bounded_text_without_duplicates(
    pairs: list[tuple[str, str]], reason: Reason
) -> None:
    assert rejected(*pairs, NAME, SERVICE, limits=Limits(ingestion_relabeling_rules=RULES)).reason is reason


@pytest.mark.parametrize(
    ("session", "expected"),
    [
        pytest.param("0a00000000000000", "0200000000000000", id="ten in little-endian modulo four"),
        pytest.param("ffffffffffffffff", "0300000000000000", id="the highest number"),
        pytest.param("0A00000000000000", "0200000000000000", id="capital digits"),
        pytest.param("not hexadecimal!", None, id="not a number"),
        pytest.param("0a 00 00 00 00 0", None, id="bytes with spaces"),
        pytest.param("0a", None, id="too short"),
    ],
)
def test_with_sessions_allowed_a_session_is_folded_to_one_of_them(session: str, expected: str | None) -> None:
    found = prepared(NAME, SERVICE, ("__session_id__", session), limits=Limits(max_sessions_per_series=4))
    assert dict(found).get("__session_id__") == expected


def test_session_id_wraps_around_at_max_sessions_per_series() -> None:
    found = prepared(NAME, SERVICE, ("__session_id__", "0400000000000000"), limits=Limits(max_sessions_per_series=3))
    assert dict(found)["__session_id__"] == "0100000000000000"


def test_names_with_dots_and_other_scripts_are_preserved_as_they_are() -> None:
    assert ("otel.scope.name", "a/b") in prepared(NAME, SERVICE, ("otel.scope.name", "a/b"))
    assert ("größe", "") in prepared(NAME, SERVICE, ("größe", ""))


@pytest.mark.parametrize(
    ("pairs", "limits", "reason"),
    [
        pytest.param([], DEFAULT_LIMITS, Reason.INVALID_LABELS, id="nothing at all lacks a name"),
        pytest.param([SERVICE], DEFAULT_LIMITS, Reason.INVALID_LABELS, id="no name"),
        pytest.param([("__name__", ""), SERVICE], DEFAULT_LIMITS, Reason.INVALID_LABELS, id="an empty name"),
        pytest.param(
            [("__name__", "\udcff"), SERVICE], DEFAULT_LIMITS, Reason.INVALID_LABELS, id="a name of bad bytes"
        ),
        pytest.param([("__name__", "a:b"), SERVICE], DEFAULT_LIMITS, Reason.INVALID_LABELS, id="a name with a colon"),
        pytest.param([NAME, ("service_name", "")], DEFAULT_LIMITS, Reason.MISSING_LABELS, id="an empty service"),
        pytest.param([NAME, SERVICE, ("", "x")], DEFAULT_LIMITS, Reason.INVALID_LABELS, id="a label without name"),
        pytest.param([NAME, SERVICE, ("\ud800", "x")], DEFAULT_LIMITS, Reason.INVALID_LABELS, id="a bad label name"),
        pytest.param([NAME, SERVICE, ("x", "\ud800")], DEFAULT_LIMITS, Reason.INVALID_LABELS, id="a bad value"),
        pytest.param(
            [NAME, SERVICE, ("x", "1"), ("x", "1")], DEFAULT_LIMITS, Reason.DUPLICATE_LABEL_NAMES, id="a name twice"
        ),
        pytest.param([NAME, NAME, SERVICE], DEFAULT_LIMITS, Reason.DUPLICATE_LABEL_NAMES, id="the metric name twice"),
        pytest.param(
            [("__name__", "cpu"), ("service_name", "web"), ("x", "1")],
            Limits(max_label_name_length=11),
            Reason.LABEL_NAME_TOO_LONG,
            id="a name one byte too long",
        ),
        pytest.param(
            [NAME, SERVICE, ("x", "ääääääa")],
            Limits(max_label_value_length=12),
            Reason.LABEL_VALUE_TOO_LONG,
            id="a value one byte too long, counted in bytes",
        ),
        pytest.param(
            [NAME, SERVICE, ("x", "1")],
            Limits(max_label_names_per_series=2),
            Reason.MAX_LABEL_NAMES_PER_SERIES,
            id="one label too many",
        ),
        pytest.param(
            [("service_name", "")],
            Limits(max_label_names_per_series=0),
            Reason.MAX_LABEL_NAMES_PER_SERIES,
            id="the number of labels is looked at first",
        ),
        pytest.param([("service_name", "")], DEFAULT_LIMITS, Reason.INVALID_LABELS, id="the name before the service"),
    ],
)
def test_labels_that_break_a_rule_are_rejected(pairs: list[tuple[str, str]], limits: Limits, reason: Reason) -> None:
    assert rejected(*pairs, limits=limits).reason == reason


@pytest.mark.parametrize(
    ("pairs", "limits"),
    [
        pytest.param([NAME, SERVICE, ("x", "äääääaa")], Limits(max_label_value_length=12), id="value"),
        pytest.param([NAME, SERVICE], Limits(max_label_name_length=12), id="name"),
        pytest.param([NAME, SERVICE], Limits(max_label_names_per_series=2), id="number"),
        pytest.param([NAME, SERVICE, ("x", "")], DEFAULT_LIMITS, id="empty value"),
    ],
)
def test_labels_just_within_a_limit_are_accepted(pairs: list[tuple[str, str]], limits: Limits) -> None:
    assert prepared(*pairs, limits=limits) == sort_labels(pairs)


@pytest.mark.parametrize(
    ("name", "count", "limits", "is_retained"),
    [
        ("target_info", 80, DEFAULT_LIMITS, True),
        ("kube_pod_info", 36, DEFAULT_LIMITS, True),
        ("target_info", 81, DEFAULT_LIMITS, False),
        ("target_info", 90, Limits(max_label_names_per_series=90), True),
        ("requests_total", 36, DEFAULT_LIMITS, False),
    ],
)
def test_series_of_metrics_that_are_only_labels_may_have_more(
    name: str, count: int, limits: Limits, is_retained: bool
) -> None:
    labels = sort_labels([("__name__", name), *((f"l{at}", "x") for at in range(count - 1))])
    found = validate_metric_labels(labels, limits)
    assert (found is None) is is_retained
    assert found is None or found.reason is Reason.MAX_LABEL_NAMES_PER_SERIES


def test_empty_label_set_is_rejected_as_missing_labels() -> None:
    found = validate_labels((), DEFAULT_LIMITS)
    assert found is not None
    assert found.reason == Reason.MISSING_LABELS


def test_a_message_shows_the_labels_the_actual_and_the_allowed_value() -> None:
    message = rejected(NAME, SERVICE, ("x", "y" * 13), limits=LONG_VALUE).message
    assert '{__name__="process_cpu", service_name="web", x="yyyyyyyyyyyyy"}' in message
    assert "13 bytes" in message
    assert "at most 12" in message
    assert "max_label_value_length" in message


LONG_VALUE = Limits(max_label_value_length=12)


@pytest.mark.parametrize(
    "pairs",
    [
        pytest.param([(f"label{i:06}", "v" * 50) for i in range(10_000)], id="many labels"),
        pytest.param([NAME, SERVICE, ("x", "v" * 100_000)], id="a long value"),
        pytest.param([NAME, SERVICE, ("n" * 100_000, "v")], id="a long name"),
        pytest.param([NAME, SERVICE, ("x", "\ud800" * 100_000)], id="a long value of bad bytes"),
        pytest.param([NAME, SERVICE, ("\ud800" * 100_000, "x")], id="a long name of bad bytes"),
    ],
)
def test_a_message_stays_short_and_can_be_sent(pairs: list[tuple[str, str]]) -> None:
    message = rejected(*pairs).message
    assert len(message.encode()) < 4000


anything = st.text(st.characters(), max_size=6)
limits_strategy = st.builds(
    Limits,
    max_label_names_per_series=st.integers(2, 5),
    max_label_name_length=st.integers(12, 20),
    max_label_value_length=st.integers(4, 20),
)


@given(
    st.lists(st.tuples(anything | st.sampled_from(["__name__", "service_name"]), anything), max_size=6), limits_strategy
)
def test_accepted_labels_satisfy_every_invariant(pairs: list[tuple[str, str]], limits: Limits) -> None:
    found = prepare_series_labels(pairs, limits)
    if isinstance(found, Rejection):
        found.message.encode()
        return
    names = [name for name, _ in found]
    assert names == sorted(set(names))
    assert len(found) <= limits.max_label_names_per_series
    values = dict(found)
    assert values["__name__"]
    assert values["service_name"]
    for name, value in found:
        assert 0 < len(name.encode()) <= limits.max_label_name_length
        assert len(value.encode()) <= max(limits.max_label_value_length, len("unknown_service"))
    assert validate_labels(found, limits) is None


SERIES: Labels = (("__name__", "process_cpu"), ("service_name", "web"))
label_sets = st.dictionaries(
    st.text(st.characters(exclude_categories=["Cs"]), max_size=3),
    st.text(st.characters(exclude_categories=["Cs"]), max_size=3),
    max_size=4,
).map(lambda values: tuple(sorted(values.items())))


def fnv1_32(data: bytes) -> int:
    value = 2166136261
    for byte in data:
        value = value * 16777619 % 2**32 ^ byte
    return value


def test_tenant_and_placement_string_hash_to_the_known_token() -> None:
    text = "anonymous" + placement_string(SERIES)
    assert text == 'anonymous{__name__="process_cpu", service_name="web"}'
    assert fnv1_32(text.encode()) == 2275771550


@pytest.mark.parametrize(
    ("text", "quoted"),
    [
        pytest.param("", '""', id="empty"),
        pytest.param("a b", '"a b"', id="a space"),
        pytest.param('say "x"', r'"say \"x\""', id="quotes"),
        pytest.param("C:\\x", r'"C:\\x"', id="a backslash"),
        pytest.param("\a\b\f\n\r\t\v", r'"\a\b\f\n\r\t\v"', id="signs with a letter"),
        pytest.param("\x00\x1f\x7f", r'"\x00\x1f\x7f"', id="control characters"),
        pytest.param("it's", '"it\'s"', id="a single quote"),
        pytest.param("héllo 世界", '"héllo 世界"', id="other scripts"),
        pytest.param("\x85\xa0\u200b\u2028", r'"\u0085\u00a0\u200b\u2028"', id="what cannot be printed"),
        pytest.param("\U0001f600", '"\U0001f600"', id="an emoji"),
        pytest.param("\U0010ffff", r'"\U0010ffff"', id="the last code point"),
        pytest.param("\ud800", r'"\ufffd"', id="a lone surrogate"),
    ],
)
def test_values_are_quoted_as_go_quotes_them(text: str, quoted: str) -> None:
    assert go_quote(text) == quoted


@given(label_sets, label_sets)
def test_placement_strings_differ_when_values_do(a: Labels, b: Labels) -> None:
    # Names are not escaped, so only sets with the same names are compared.
    if [name for name, _ in a] == [name for name, _ in b]:
        assert (placement_string(a) == placement_string(b)) == (a == b)


def test_the_fingerprint_is_the_xxhash_of_names_and_values_each_closed_by_ff() -> None:
    assert fingerprint(()) == xxhash.xxh64_intdigest(b"") == 0xEF46DB3751D8E999
    assert fingerprint(SERIES) == xxhash.xxh64_intdigest(b"__name__\xffprocess_cpu\xffservice_name\xffweb\xff")


@given(label_sets, label_sets)
def test_fingerprints_are_equal_exactly_when_labels_are(a: Labels, b: Labels) -> None:
    assert (fingerprint(a) == fingerprint(b)) == (a == b)


def test_a_row_carries_its_type_and_a_private_copy_of_the_service() -> None:
    assert row_labels(SERIES, "cpu", "nanoseconds", "cpu", "nanoseconds") == (
        ("__name__", "process_cpu"),
        ("__period_type__", "cpu"),
        ("__period_unit__", "nanoseconds"),
        ("__profile_type__", "process_cpu:cpu:nanoseconds:cpu:nanoseconds"),
        ("__service_name__", "web"),
        ("__type__", "cpu"),
        ("__unit__", "nanoseconds"),
        ("service_name", "web"),
    )


def test_a_row_without_period_has_no_period_labels_and_an_id_that_ends_in_two_colons() -> None:
    found = dict(row_labels(SERIES, "off_cpu", "nanoseconds", "", ""))
    assert found["__profile_type__"] == "process_cpu:off_cpu:nanoseconds::"
    assert not {"__period_type__", "__period_unit__"} & set(found)


def test_a_sender_cannot_set_the_labels_of_the_server() -> None:
    forged = tuple(
        sorted(
            (*SERIES, ("__profile_type__", "x"), ("__type__", "x"), ("__period_type__", "x"), ("__service_name__", "x"))
        )
    )
    assert row_labels(forged, "cpu", "ns", "", "") == row_labels(SERIES, "cpu", "ns", "", "")


@given(label_sets)
def test_the_labels_of_a_row_are_sorted_and_unique(labels: Labels) -> None:
    names = [name for name, _ in row_labels(labels, "cpu", "ns", "cpu", "ns")]
    assert names == sorted(set(names))


def test_series_label_overrides_a_sample_label() -> None:
    assert with_sample_labels((("a", "series"), ("c", "1")), (("a", "sample"), ("b", "2"))) == (
        ("a", "series"),
        ("b", "2"),
        ("c", "1"),
    )


@given(label_sets, label_sets)
def test_sample_labels_are_merged_as_a_dictionary_would(series: Labels, sample: Labels) -> None:
    assert with_sample_labels(series, sample) == tuple(sorted((dict(sample) | dict(series)).items()))


def test_a_missing_label_has_the_empty_value() -> None:
    assert label_value(SERIES, "service_name") == "web"
    assert label_value(SERIES, "pod") == ""


def test_labels_in_a_message_look_like_a_selector() -> None:
    assert describe_labels(SERIES) == '{__name__="process_cpu", service_name="web"}'
    assert describe_labels(()) == "{}"
