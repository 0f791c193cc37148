"""Functions found in debug information are those that binutils finds, with inlined ones, files and lines."""

import re
import subprocess
from pathlib import Path

import pytest

from ingest.adapters.files.symbol_reader import demangled, find_frames, make_symbols, whole_function
from ingest.profiles.reasons import Rejection
from phlareweb.common.profiles.elf import read_elf_head
from tests.support.clients.toolchains import require, run
from tests.support.formats.native_programs import Program, program

pytestmark = pytest.mark.external  # compilers

SOURCES = ("shop.cpp", "shop.rs")


def symbols(path: Path) -> bytes:
    made = make_symbols(bytes(path))
    assert isinstance(made, bytes), made
    return made


def offset_of(made: Program) -> int:
    """Return the file offset of the instruction at a virtual address."""
    with made.whole.open("rb") as file:
        head = read_elf_head(file)
    assert head is not None
    return next(
        made.address - one.address + one.offset
        for one in head.segments
        if one.address <= made.address < one.address + one.size
    )


@pytest.mark.parametrize("source", SOURCES)
def test_address_resolves_to_its_functions_including_inlined_ones(source: str) -> None:
    made = program(source)
    for path in (made.whole, made.debug):
        found = find_frames(symbols(path), [(made.address, False), (1, False)])
        assert not isinstance(found, Rejection)
        frames, nothing = found
        assert ("add" in frames[0].name, "load_prices" in frames[-1].name) == (True, True), frames
        assert tuple(one.line for one in frames) == made.lines
        assert frames[0].filename.endswith(source)
        assert nothing == []


@pytest.mark.parametrize("source", SOURCES)
def test_file_offset_resolves_like_the_address(source: str) -> None:
    made = program(source)
    known = symbols(made.whole)
    assert find_frames(known, [(offset_of(made), True)]) == find_frames(known, [(made.address, False)])


SPLIT = """
#include <stdexcept>
#include <string>
__attribute__((noinline)) long total(const long *prices, int count) {
    long sum = 0;
    for (int at = 0; at < count; at++) {
        if (prices[at] < 0) throw std::runtime_error("price " + std::to_string(prices[at]));
        sum += prices[at] * 3 % 7;
    }
    return sum;
}
int main(int count, char **) {
    long prices[] = {count, 5, 7};
    return total(prices, 3) & 1;
}
"""


@pytest.mark.parametrize("debug", ["-g", "-g0"])
def test_a_function_that_the_compiler_split_keeps_its_name(tmp_path: Path, debug: str) -> None:
    (tmp_path / "split.cpp").write_text(SPLIT)
    run([require("g++"), "-O2", debug, "split.cpp", "-o", "split"], tmp_path)
    output = subprocess.run([require("nm"), "split"], cwd=tmp_path, capture_output=True, text=True, check=True).stdout
    addresses = {name: int(address, 16) for address, _, name in re.findall(r"^(\w+) (\w) (_Z5total\S*)$", output, re.M)}
    assert any(name.endswith(".cold") for name in addresses), output

    found = find_frames(symbols(tmp_path / "split"), [(address, False) for address in addresses.values()])

    assert not isinstance(found, Rejection)
    assert {frames[-1].name for frames in found} == {"total(long const*, int)"}
    assert {frames[-1].system_name for frames in found} == {"_Z5totalPKli"}


@pytest.mark.release
def test_go_function_name_may_look_like_a_split_suffix(tmp_path: Path) -> None:
    source = "package main\n//go:noinline\nfunc cold(n int) int { return n * n }\nfunc main() { println(cold(10)) }\n"
    (tmp_path / "main.go").write_text(source)
    run([require("go"), "build", "-o", "program", "main.go"], tmp_path)
    output = subprocess.run([require("nm"), "program"], cwd=tmp_path, capture_output=True, text=True, check=True).stdout
    (address,) = re.findall(r"^(\w+) \w main\.cold$", output, re.M)

    found = find_frames(symbols(tmp_path / "program"), [(int(address, 16), False)])

    assert not isinstance(found, Rejection)
    assert [one.name for one in found[0]] == ["main.cold"]


@pytest.mark.parametrize(
    ("symbol", "whole"),
    [
        ("parse.cold", "parse"),
        ("parse.part.0.constprop.1.isra.0.cold", "parse"),
        ("_ZN4core3fmt5write17h0123456789abcdefE.llvm.123456", "_ZN4core3fmt5write17h0123456789abcdefE"),
        ("parse.cold.1", "parse"),
        ("parse._omp_fn.0", "parse._omp_fn.0"),
        ("parse.colder", "parse.colder"),
        (".cold", ".cold"),
    ],
)
def test_split_and_cloned_functions_are_recognised_by_suffix(symbol: str, whole: str) -> None:
    assert whole_function(symbol) == whole


def test_a_stripped_program_and_a_damaged_one_are_rejected(tmp_path: Path) -> None:
    made = program("shop.cpp")
    rejected = make_symbols(bytes(made.stripped))
    assert isinstance(rejected, Rejection)
    assert "stripped" in rejected.message
    cut = tmp_path / "cut"
    cut.write_bytes(made.whole.read_bytes()[:3000])
    assert isinstance(make_symbols(bytes(cut)), Rejection)


@pytest.mark.parametrize("source", SOURCES)
def test_the_build_id_is_that_of_the_linker_also_when_debug_information_was_split_off(source: str) -> None:
    made = program(source)
    for path in (made.whole, made.stripped, made.debug):
        with path.open("rb") as file:
            head = read_elf_head(file)
        assert head is not None
        assert head.build_id == made.build_id


@pytest.mark.parametrize(
    ("symbol", "name"),
    [
        ("_ZN4shop6Basket3addEd", "shop::Basket::add(double)"),
        ("_ZN4core3fmt5Write9write_fmt17h0123456789abcdefE", "core::fmt::Write::write_fmt"),
        ("_ZN50_$LT$T$u20$as$u20$core..convert..Into$LT$U$GT$$GT$4into17h0123456789abcdefE",
         "<T as core::convert::Into<U>>::into"),
        ("_RNvCs1234_7mycrate3foo", "mycrate::foo"),
        ("_Zbad", "_Zbad"),
        ("main", "main"),
    ],
)  # fmt: skip
def test_names_are_those_of_the_source(symbol: str, name: str) -> None:
    assert demangled(symbol) == name
