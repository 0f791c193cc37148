"""The encoder is checked against the protobuf library."""

from __future__ import annotations

import gzip

from phlareweb.agent.delivery.packages import APPLICATION_MAPPING
from phlareweb.agent.delivery.pprof import encode_pprof, encode_push_request
from phlareweb.agent.delivery.profiles import ProcessProfile, ProfileSchema
from phlareweb.agent.redaction import verbatim
from phlareweb.common.proto import profile_pb2, push_pb2
from tests.integration.agent.programs import encoders


def test_protobuf_reads_what_was_encoded() -> None:
    schema = ProfileSchema("process_cpu", (("cpu", "nanoseconds"), ("samples", "count")), ("cpu", "nanoseconds"), 10**7)
    deep = tuple((f"größe{number % 150}", "a\udcff.py", number) for number in range(300))
    samples = {(deep, (("route", "/a"),)): [1 << 60, 0], (deep[7:9], ()): [-1, 3]}

    pprof = encode_pprof(ProcessProfile(schema, 10**18, 10**18 + 5, samples))
    body = encode_push_request([({"service_name": "shop", "__name__": "process_cpu"}, pprof)])

    [series] = push_pb2.PushRequest.FromString(body).series
    assert {label.name: label.value for label in series.labels} == {"service_name": "shop", "__name__": "process_cpu"}
    profile = profile_pb2.Profile.FromString(gzip.decompress(series.samples[0].raw_profile))
    strings = profile.string_table
    functions = {one.id: (strings[one.name], strings[one.filename]) for one in profile.function}
    frames = {one.id: (*functions[one.line[0].function_id], one.line[0].line) for one in profile.location}
    decoded = [
        ([frames[at] for at in one.location_id], [(strings[a.key], strings[a.str]) for a in one.label], [*one.value])
        for one in profile.sample
    ]
    escaped = [(name, "a\\udcff.py", line) for name, _, line in deep]
    assert decoded == [(escaped, [("route", "/a")], [1 << 60, 0]), (escaped[7:9], [], [-1, 3])]
    types = [(strings[one.type], strings[one.unit]) for one in (*profile.sample_type, profile.period_type)]
    assert types == [*schema.sample_types, schema.period_type]
    assert (profile.time_nanos, profile.duration_nanos, profile.period) == (10**18, 5, 10**7)


def test_system_names_tell_functions_apart_and_only_the_application_has_a_mapping() -> None:
    own, library = "/env/site-packages/shop/cart.py", "/env/site-packages/django/db.py"
    stack = (("execute", library, 9), ("total", own, 70), ("total", own, 3))
    sent = ProcessProfile(ProfileSchema("sql", (("queries", "count"),)), 1, 2, {(stack, ()): [1]})

    profile = profile_pb2.Profile.FromString(gzip.decompress(encode_pprof(sent, {stack[1]: "source:1"}, ["shop"])))

    strings, [mapping] = profile.string_table, profile.mapping
    functions = [(strings[one.name], strings[one.system_name]) for one in profile.function]
    assert functions == [("execute", ""), ("total", "source:1"), ("total", "")]
    assert [one.mapping_id for one in profile.location] == [0, mapping.id, mapping.id]
    assert (strings[mapping.filename], mapping.has_functions) == (APPLICATION_MAPPING, True)


def test_the_extension_encodes_like_python() -> None:
    encoders.compare_encoders()


def test_any_frame_or_label_loses_its_secrets_and_the_total_stays() -> None:
    code = ("UPDATE t SET a=?,b=?", "<sql>", 0)
    intended = ("route", r"/^keys/(?P<key>[\w=]+)$"), ("customer", verbatim("ada@example.com"))
    secrets = ("zq1@example.com", "zq2@example.com", "amqp://zq:P@zq/1@broker/shop?zq")
    samples = {(((secret, secret, 0), code), (("new_label", secret), *intended)): [1] for secret in secrets}

    encoded = encode_pprof(ProcessProfile(ProfileSchema("new_type", (("things", "count"),)), 1, 2, samples))

    profile = profile_pb2.Profile.FromString(gzip.decompress(encoded))
    assert [text for text in profile.string_table if "zq" in text] == []
    assert {code[0], intended[0][1], "ada@example.com", "amqp://broker/shop"} <= set(profile.string_table)
    assert [sample.value[0] for sample in profile.sample] == [2, 1]
