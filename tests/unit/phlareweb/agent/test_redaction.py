"""Only secrets and generated text are removed from names."""

import pytest

from phlareweb.agent.redaction import public_code, without_secrets


@pytest.mark.parametrize(
    ("name", "sent"),
    [
        ("notify ada.o'neil+shop@mail.example.org now", "notify _ now"),
        ("users/jürgen%40example.com", "users/_"),
        ("poll amqp://guest:p@ss@broker.example.com:5672/shop", "poll amqp://broker.example.com:5672/shop"),
        ("redis://:a/b?c@cache/0", "redis://cache/0"),
        ("GET https://example.com/feed?s3cret#top (retry)", "GET https://example.com/feed (retry)"),
        ("redis://:P@word/1@cache/0", "redis://cache/0"),
        ("GET /feed?token=abc", "GET /feed"),
        *((name, name) for name in ("celery@worker-1", "ready?", "python@3.11", "http://example.com:80/@shop")),
    ],
)
def test_addresses_credentials_and_queries_are_removed(name, sent):
    assert without_secrets(name) == sent


@pytest.mark.parametrize(
    ("file", "sent"),
    [
        ("<Expression \"user == 'ada'\">", "<Expression _>"),
        ("salary > 5000", "<generated>"),
        ("/rules/ada@example.com/check.py", "/rules/_/check.py"),
        ("https://ada:pw@example.com/plugin.py?key=1", "https://example.com/plugin.py"),
        *((file, file) for file in ("<string>", "<frozen os>", "/srv/my shop (2)/a.py", "lxml/etree.pyx", "")),
    ],
)
def test_the_file_of_generated_code_does_not_quote_it(file, sent):
    assert public_code("check", file, True) == ("check", sent)


def test_a_real_file_keeps_its_path(tmp_path):
    (path := tmp_path / "ada@example.com.py").touch()

    assert public_code("check", str(path), True) == public_code("check", str(path), False) == ("check", str(path))
    assert public_code("rule_for_ada", "<rule-ada>", False) == ("<generated>", "<generated>")
