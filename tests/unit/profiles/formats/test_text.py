"""Changes that editors and shells make to a text file either have no effect or are rejected with their cause."""

import codecs
import cProfile
import json
import pstats
import random
import re

import pytest

from ingest.profiles.formats.detect import FileFormat
from ingest.profiles.formats.errors import ConversionError
from ingest.profiles.formats.speedscope import SCHEMA
from ingest.profiles.formats.text import name_of, settings_text, utf8_text
from ingest.profiles.reasons import Reason, Rejection
from tests.support.formats.importing import imported, only, rejection_of
from tests.support.formats.reading import folded

TEXT = "main;größe 5\nmain;grüße 7\n"
STACKS = {"main;größe": 5, "main;grüße": 7}
SPEEDSCOPE = json.dumps(
    {
        "$schema": SCHEMA,
        "shared": {"frames": [{"name": "größe"}]},
        "profiles": [{"type": "sampled", "samples": [[0]], "weights": [5]}],
    },
    ensure_ascii=False,
)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_utf_8_and_marked_utf_16_are_read(encoding: str, line_end: str) -> None:
    assert folded(only(TEXT.replace("\n", line_end).encode(encoding))) == STACKS


def test_byte_order_mark_of_the_other_endianness_is_recognised() -> None:
    assert folded(only(codecs.BOM_UTF16_BE + TEXT.encode("utf-16-be"))) == STACKS


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_documents_have_encodings_as_well(encoding: str) -> None:
    assert folded(only(SPEEDSCOPE.encode(encoding))) == {"größe": 5}


@pytest.mark.parametrize(
    ("text", "encoding"),
    [
        (TEXT, "cp1252"),
        (TEXT, "cp850"),
        (SPEEDSCOPE, "cp1252"),
        ("main;размер 5\n", "cp1251"),
        ("main;核鞭郸扒核鞭郸扒 5\n", "gbk"),
        ("main;対源表サウクサ 5\n", "cp932"),
    ],
)
def test_text_in_a_legacy_encoding_keeps_its_values_and_is_reported(text: str, encoding: str) -> None:
    result = imported(text.encode(encoding))
    assert sorted(folded(result.profiles[0]).values()) == sorted(folded(only(text.encode())).values())
    assert "is not UTF-8 (line 1 has the byte" in result.notes[0]


def test_utf_8_needs_no_note() -> None:
    assert imported(TEXT.encode()).notes == []


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be", "utf-32", "utf-32-le", "utf-32-be"])
@pytest.mark.parametrize("text", [TEXT, SPEEDSCOPE, "a 1\n", "размер 12\n"])
def test_other_wide_encodings_are_rejected_by_name(text: str, encoding: str) -> None:
    data, cause = text.encode(encoding), "UTF-32, or UTF-16 without a byte order mark"
    assert cause in rejection_of(data).message
    assert cause in rejection_of(data, named="collapsed").message
    with pytest.raises(ConversionError, match=cause):
        utf8_text(data)
    settings = settings_text(data)
    assert isinstance(settings, Rejection)
    assert "save it as UTF-8" in settings.message or "UTF-16" in settings.message


@pytest.mark.parametrize("named", FileFormat)
def test_png_is_rejected_under_any_declared_format(named: str) -> None:
    picture = b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR\0\0\0\x01\0\0\0\x01\b\0\0\0\0:~\x9bU\0\0\0\nIDATx\x9cc`\0\0\0\x02\0\x01"
    assert rejection_of(picture, named=named).reason is Reason.MALFORMED_PROFILE


def test_names_that_were_cut_inside_a_character_stay_apart() -> None:
    """The kernel keeps 15 bytes of the name of a program."""
    lines = [name.encode()[:15] + b";run 5\n" for name in ("обработчик", "обработкака")]
    assert folded(only(b"".join(lines))) == {"обработ<D1>;run": 5, "обработ<D0>;run": 5}


def test_a_file_that_ends_inside_a_character_is_damaged() -> None:
    assert "UTF-16" in rejection_of("a 1\n".encode("utf-16") + b"\n").message


def test_exactly_the_invalid_bytes_of_a_name_are_written_in_hex() -> None:
    chance = random.Random(1)
    pieces = [b"a", b"\x00", "ö".encode(), "🔥".encode(), "🔥".encode()[:3], b"\x80", b"\xff", b"\xed\xb2\x80"]
    for _ in range(500):
        name = b"".join(chance.choices(pieces, k=chance.randrange(8)))
        assert name_of(name) == re.sub(
            r"\\x(..)", lambda escape: f"<{escape[1].upper()}>", name.decode("utf-8", "backslashreplace")
        )


def test_a_name_is_decoded_without_a_python_call_per_invalid_byte() -> None:
    """A trie repeats its names, so a body of a few kilobytes can have millions of such bytes."""
    profile = cProfile.Profile()
    profile.runcall(name_of, b"a\xff" * 100_000)
    assert pstats.Stats(profile).total_calls < 1000
