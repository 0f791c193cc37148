"""Which source text the uploader sends with a profile."""

from __future__ import annotations

import argparse
import ast
import os
import tempfile
import threading
import time
from collections.abc import Mapping
from pathlib import Path

import pytest

from phlareweb.agent import schemas
from phlareweb.agent.delivery.procfs import program_start_ns
from phlareweb.agent.delivery.profiles import ProcessProfile, Stack
from phlareweb.agent.delivery.source_files import MAX_FILE_BYTES, Excerpt, SourceFile, SourceRequest, read_source
from phlareweb.agent.delivery.source_text import MAX_TEXT_BYTES, SourceReader, system_names
from tests.support.waiting import wait_for

SHOP = b"""\
SECRET = "hunter2"
for number in range(3):
    print(number)


class Cart:
    @cached
    def price(self):
        def tax(item):
            return item * 2

        return sum(tax(item) for item in self.items)
"""
LINES = SHOP.decode().split("\n")
FAR_FUTURE_NS = 2**62
#: Not the id of the user who runs the tests, which may be that of `nobody`.
UNPRIVILEGED_ID = 65533 if os.geteuid() == 65534 else 65534


def profile_of(stacks: Mapping[Stack, int]) -> ProcessProfile:
    return ProcessProfile(schemas.CPU, 1, 2, {(stack, ()): [value, 1] for stack, value in stacks.items()})


@pytest.mark.parametrize(
    ("function", "line", "first", "last"),
    [
        ("Cart.price", 12, 7, 12),
        ("Cart.price", 9, 7, 12),
        ("Cart.price.<locals>.tax", 10, 9, 10),
        ("Cart.price.<locals>.<genexpr>", 12, 7, 12),
        ("<module>", 3, 2, 3),
    ],
)
def test_an_excerpt_is_the_function_or_one_statement_of_a_module(
    function: str, line: int, first: int, last: int
) -> None:
    assert SourceFile(SHOP).excerpt(function, line) == Excerpt(first, "\n".join(LINES[first - 1 : last]))


@pytest.mark.parametrize(
    ("content", "function", "line"),
    [(SHOP, "Cart.price", 1), (SHOP, "Cart.weight", 12), (SHOP, "<module>", 99), (b"def (", "<module>", 1)],
)
def test_a_frame_that_does_not_match_the_file_has_no_text(content: bytes, function: str, line: int) -> None:
    assert SourceFile(content).excerpt(function, line) is None


def test_only_the_definition_around_a_frame_is_parsed() -> None:
    content = b"\n\n\nclass Cart:\n    size = 1\n\n    # cached\n    @cached\n    def f(self):\n        pass\n\ndef (\n"

    assert SourceFile(content).excerpt("Cart.f", 10) == Excerpt(8, "    @cached\n    def f(self):\n        pass")


@pytest.mark.parametrize(
    "body",
    [
        '    """For example:\n\n    def f():\n        pass\n    """',
        '    text = """\n\ndef f():\n    pass\n\nend"""',
        "    items = [\n\n1]",
        "    first = 1\n\n# a comment",
    ],
)
def test_text_that_looks_like_the_start_or_end_of_a_function_does_not_cut_it(body: str) -> None:
    function = f"def f():\n{body}\n    return 1"
    file = SourceFile(f"import os\n\n{function}\n\nx = 1\n".encode())

    assert file.excerpt("f", 3) == file.excerpt("f", 3 + function.count("\n")) == Excerpt(3, function)


def test_each_function_of_a_real_module_begins_where_the_parser_says() -> None:
    content = Path(argparse.__file__).read_bytes()
    file = SourceFile(content)

    for node in ast.walk(ast.parse(content)):
        if isinstance(node, ast.FunctionDef):
            excerpt = file.excerpt(node.name, node.lineno)
            assert excerpt is not None
            assert excerpt.first_line == min(one.lineno for one in (node, *node.decorator_list))


def test_lines_are_numbered_and_decoded_as_python_does_it() -> None:
    content = "# coding: latin-1\r\n\x0c\r\ndef f():\r\n    return 'é\\d'\r\n".encode("latin-1")
    assert SourceFile(content).excerpt("f", 4) == Excerpt(3, "def f():\n    return 'é\\d'")


def test_long_functions_and_lines_are_cut() -> None:
    excerpt = SourceFile(b"def f():\n" + b"    x = '%s'\n" % (b"a" * 500) * 200).excerpt("f", 70)
    assert excerpt is not None
    assert (excerpt.first_line, [len(line) for line in excerpt.text.split("\n")]) == (61, [201] * 60)


def test_only_hot_code_has_text_and_library_code_only_for_its_self_value() -> None:
    file = SourceFile(SHOP)
    price, tax = ("Cart.price", "/app/shop.py", 12), ("tax", "/app/shop.py", 10)
    framework, leaf = ("price", "/env/site-packages/a.py", 12), ("tax", "/env/site-packages/a.py", 10)
    profile = profile_of({(leaf, price, framework): 995, (tax, price, framework): 5})
    names = system_names(profile, lambda _: file)
    assert {frame for frame, name in names.items() if name == f"source:{file.digest}"} == {tax, framework}
    assert names[leaf] == f"source:{file.digest}:9\n        def tax(item):\n            return item * 2"
    assert "def price" in system_names(profile, lambda _: file, packages=["a"])[framework]


def test_the_size_limit_drops_the_coldest_functions() -> None:
    body = f"    x = '{'a' * 150}'\n" * 59
    file = SourceFile("".join(f"def f{number}():\n{body}" for number in range(10)).encode())
    profile = profile_of({((f"f{number}", "/a.py", 60 * number + 2),): 10 + number for number in range(10)})
    texts = {frame[0]: name for frame, name in system_names(profile, lambda _: file).items() if "\n" in name}
    assert sorted(texts) == ["f7", "f8", "f9"]
    assert sum(map(len, texts.values())) <= MAX_TEXT_BYTES


def own_request(loaded_after_ns: int) -> SourceRequest:
    return SourceRequest(loaded_after_ns, os.geteuid(), os.getegid())


def start_process(folder: Path) -> SourceRequest:
    """Return the request of a process that starts after all earlier changes of files and before all later ones."""
    clock = folder / "clock"
    clock.touch()
    started_ns = clock.stat().st_ctime_ns

    def has_ticked() -> bool:
        clock.touch()
        return clock.stat().st_ctime_ns > started_ns

    wait_for(has_ticked, "the file system's clock advances")
    return own_request(started_ns)


def test_a_file_that_changed_after_the_start_is_not_sent(tmp_path: Path) -> None:
    path = tmp_path / "shop.py"
    path.write_bytes(SHOP)
    request = start_process(tmp_path)
    assert read_source(request, str(path)) is not None
    path.write_bytes(SHOP.replace(b"* 2", b"* 3"))
    os.utime(path, (0, 0))  # as rsync and tar do
    assert read_source(request, str(path)) is None


@pytest.mark.parametrize("is_link", [True, False])
def test_a_rollback_to_older_files_is_not_sent(tmp_path: Path, is_link: bool) -> None:
    for release in ("old", "new"):
        (tmp_path / release).mkdir()
        (tmp_path / release / "shop.py").write_bytes(SHOP)
    current = tmp_path / "current"
    deploy = current.symlink_to if is_link else lambda release: release.rename(current)
    deploy(tmp_path / "new")
    request = start_process(tmp_path)
    assert read_source(request, str(current / "shop.py")) is not None
    current.rename(tmp_path / "before")
    deploy(tmp_path / "old")
    assert read_source(request, str(current / "shop.py")) is None


def test_only_regular_source_files_of_limited_size_are_read(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe.py")
    (tmp_path / "large.py").write_bytes(b"#" * (MAX_FILE_BYTES + 1))
    (tmp_path / "secrets.env").write_bytes(SHOP)
    paths = [str(tmp_path / name) for name in ("pipe.py", "large.py", "secrets.env", "missing.py", "nul\0.py")]
    assert [read_source(own_request(FAR_FUTURE_NS), path) for path in (*paths, "<string>", "")] == [None] * 7


def test_a_process_of_another_user_gets_only_files_that_it_may_read() -> None:
    own, other = own_request(FAR_FUTURE_NS), SourceRequest(FAR_FUTURE_NS, UNPRIVILEGED_ID, UNPRIVILEGED_ID)
    with tempfile.NamedTemporaryFile(suffix=".py", dir="/tmp") as file:  # readable only by its owner
        assert [read_source(request, file.name) is None for request in (own, other, own)] == [False, True, False]
        os.chmod(file.name, 0o644)
        assert (read_source(other, file.name) is not None) == (os.geteuid() == 0), "only root can act as another user"


def test_a_blocked_file_system_does_not_hold_up_uploads() -> None:
    released, paths = threading.Event(), []

    def read(_request: SourceRequest, path: str) -> None:
        paths.append(path)
        released.wait()

    reader, profile = SourceReader(read), profile_of({(("f", "/a.py", 1),): 1})
    try:
        assert reader.system_names([(profile, own_request(0))]) == [{}]
        assert paths == [], "nothing is read unless a process asks for it"
        assert [reader.system_names([(profile, own_request(1))]) for _ in range(2)] == [[{}], [{}]]
        wait_for(lambda: paths == ["/a.py"], "only one thread has started to read")
    finally:
        released.set()


def test_the_last_of_many_workers_gets_its_text_too() -> None:
    def read(_request: SourceRequest, _path: str) -> SourceFile:
        time.sleep(0.01)  # all files together take longer than the timeout
        return SourceFile(SHOP)

    workers = [(profile_of({(("price", f"/{number}.py", 12),): 1}), own_request(1)) for number in range(50)]

    assert [len(names) for names in SourceReader(read).system_names(workers)] == [1] * 50


def test_a_process_started_before_it_imported_this_module() -> None:
    now_ns = time.time_ns()
    assert now_ns - 86_400 * 10**9 < program_start_ns(os.getpid()) < now_ns


def test_the_nearest_own_line_of_a_call_has_text_however_cold_it_is() -> None:
    idle, query = ("price", "/app/idle.py", 12), ("tax", "/env/site-packages/db.py", 10)
    template, view = ("cart.html", "/app/cart.html", 2), ("price", "/app/shop.py", 12)
    samples = {((idle,), ()): [9999, 1], ((query, template, view), (("route", "/cart"),)): [1, 1]}
    page = SourceFile(b"<p>\r\n{{ cart.total }}\r\n</p>", is_template=True)

    names = system_names(
        ProcessProfile(schemas.WALL, 1, 2, samples), lambda path: page if path.endswith(".html") else SourceFile(SHOP)
    )

    assert {frame for frame, name in names.items() if "\n" in name} == {idle, template}
    assert names[template].endswith(":2\n{{ cart.total }}")
