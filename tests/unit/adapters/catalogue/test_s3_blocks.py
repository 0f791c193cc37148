"""Amazon-only S3 options, and which key a session token belongs to."""

import pytest

from ingest.adapters.catalogue.s3_blocks import is_amazon, token_of


@pytest.mark.parametrize(
    ("endpoint", "expected"),
    [
        ("https://s3.eu-central-1.amazonaws.com", True),
        ("https://bucket.vpce-1a2b.s3.us-east-1.vpce.amazonaws.com:443", True),
        ("https://s3.dualstack.cn-north-1.amazonaws.com.cn", True),
        ("https://storage.googleapis.com", False),
        ("https://amazonaws.com.example", False),
        ("http://127.0.0.1:9000", False),
    ],
)
def test_amazon_endpoints_are_recognised(endpoint: str, expected: bool) -> None:
    assert is_amazon(endpoint) is expected


@pytest.mark.parametrize(
    ("environment", "expected"),
    [
        ({"AWS_SESSION_TOKEN": "t"}, "t"),
        ({"AWS_SECURITY_TOKEN": "t", "AWS_ACCESS_KEY_ID": "ours"}, "t"),
        ({"AWS_SESSION_TOKEN": "t", "AWS_ACCESS_KEY_ID": "of somebody's shell"}, None),
        ({}, None),
    ],
)
def test_session_token_of_another_access_key_is_ignored(environment: dict[str, str], expected: str | None) -> None:
    assert token_of("ours", environment) == expected
