"""Lines of many processes on one terminal."""

import pytest

from phlareweb.server.up.console import MAX_LINE_BYTES, Console


@pytest.fixture
def written():
    return bytearray()


@pytest.fixture
def now():
    return [0.0]


@pytest.fixture
def console(written, now):
    return Console(written.extend, ["web", "ingester-0"], use_colour=False, clock=lambda: now[0])


def test_each_line_is_prefixed_with_its_process_name(console, written):
    console.output("web", b"one\ntwo\n")
    console.output("ingester-0", b"three\n")
    assert written == b"web        | one\nweb        | two\ningester-0 | three\n"


def test_parts_of_a_line_are_joined_and_never_mixed_with_another_process(console, written):
    console.output("web", b"hel")
    console.output("ingester-0", b"other\n")
    console.output("web", b"lo\r\n")
    assert written == b"ingester-0 | other\nweb        | hello\n"


def test_unfinished_line_is_flushed_when_its_process_exits(console, written):
    console.output("web", b"last words")
    console.output("web", b"")
    console.output("web", b"")
    assert written == b"web        | last words\n"


def test_a_line_without_end_is_cut_so_that_memory_stays_bounded(console, written):
    console.output("web", b"x" * MAX_LINE_BYTES)
    assert len(written) > MAX_LINE_BYTES
    console.output("web", b"y\n")
    assert written.endswith(b"web        | y\n")


def test_colours_go_around_the_name_only(written):
    Console(written.extend, ["web"], use_colour=True, clock=lambda: 0.0).output("web", b"text\n")
    assert written == b"\x1b[36mweb | \x1b[0mtext\n"


def test_empty_lines_are_left_out(console, written):
    console.output("web", b"\none\n\r\n\n")
    assert written == b"web        | one\n"


def test_repeated_warning_is_shown_once_and_then_counted(console, written, now):
    line = b"17:42:%02d.455 WARNING heartbeat failed instance=ingester-%d error=ConnectionError\n"
    for second in range(30):
        now[0] = float(second)
        console.output("ingester-0", line % (second, second % 3))
    console.output("web", b"17:42:30.000 WARNING another one\n")
    assert written.count(b"heartbeat failed") == 1
    assert written.endswith(b"web        | 17:42:30.000 WARNING another one\n")
    now[0] = 60.0
    console.output("web", b"17:43:00.000 INFO    Started\n")
    assert b"\nup         | 29 more in 60 s like: heartbeat failed instance=ingester-0 error=" in written


def test_a_warning_that_stopped_is_new_when_it_comes_back(console, written, now):
    for now[0] in (0.0, 61.0):
        console.output("web", b"17:42:00.000 ERROR   Redis is away\n")
        console.output("web", b"17:42:00.000 INFO    and news\n")
    now[0] = 122.0
    console.output("web", b"17:42:00.000 INFO    and news\n")
    now[0] = 183.0
    console.output("web", b"17:42:00.000 INFO    and news\n")
    console.output("web", b"17:42:00.000 ERROR   Redis is away\n")
    assert written.endswith(b"ERROR   Redis is away\n")


def test_new_messages_are_always_shown(console, written):
    for _ in range(3):
        console.output("web", b"17:42:00.000 INFO    Started worker-1\n")
    assert written.count(b"Started worker-1") == 3
