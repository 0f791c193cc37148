"""Names in chat messages are plain text: they trigger no mentions and become no links."""

import re

import pytest

from ingest.text.chat_text import escape_for

SLACK, OTHERS = escape_for("hooks.slack.com"), escape_for("chat.example")
#: Syntax that chats interpret, in part even in code: Mattermost and Slack commands, group mentions and URLs.
ACTED_ON = re.compile(r"<[!@#]|@(all|here|channel|everyone)\b|://", re.IGNORECASE)


@pytest.mark.parametrize(
    "text", ["checkout", "load_tax_rate", "12.5%", "1.5.0", "2027-01-15 08:00:00.5 +0000 UTC", "é"]
)
def test_words_and_numbers_are_left_alone(text: str) -> None:
    assert SLACK(text) == OTHERS(text) == text


@pytest.mark.parametrize(
    "text",
    [
        "<!channel>",
        "<@U024BE7LH>",
        "@everyone",
        "a@HERE",
        "[x](http://evil.example)",
        "<http://evil.example|x>",
        "evil.example/login",
        "*bold*",
        "__init__",
        ":fire:",
        "#general",
        "`@all`",
        "a\n@all",
        "std::vector<int>",
    ],
)
def test_other_text_becomes_code_without_active_chat_syntax(text: str) -> None:
    for escape in (SLACK, OTHERS):
        escaped = escape(text)
        assert re.fullmatch(r"`[^`\n]+`", escaped)
        assert not ACTED_ON.search(escaped)
    assert not set("<>") & set(SLACK(text))


def test_names_of_functions_can_be_copied() -> None:
    assert OTHERS("std::vector<int>::at") == "`std::vector<int>::at`"
    assert SLACK("std::vector<int>::at") == "`std::vector&lt;int&gt;::at`"
