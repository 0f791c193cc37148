"""The upload page's logic for one or two files: tabs, pairing, and the service name under which a file is stored."""

from typing import Any

import pytest

from ingest.profiles.formats.detect import FileFormat
from ingest.ui.files import CREATED_BY
from tests.support.site.page_modules import in_node

pytestmark = pytest.mark.external  # node

CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
SAMPLES = "process_cpu:samples:count:cpu:nanoseconds"
WALL = "wall:wall:nanoseconds::"
OTHER_CPU = "profile:cpu:nanoseconds::"


def held(*types: str, totals: dict[str, int] | None = None, **labels: list[str]) -> dict[str, Any]:
    """Return the response for a file with a profile of each type."""
    return {
        "profiles": [
            {
                "profile_type": one,
                "unit": one.split(":")[2],
                "total": (totals or {}).get(one, 5),
                "labels": {name: values[at] for name, values in labels.items()},
                "number": at,
            }
            for at, one in enumerate(types)
        ]
    }


@pytest.mark.parametrize(
    ("file", "labels", "first"),
    [
        (held(SAMPLES, CPU), ["CPU samples", "CPU"], 1),
        (held(SAMPLES, CPU, totals={CPU: 0}), ["CPU samples", "CPU"], 0),
        (held(SAMPLES, totals={SAMPLES: 0}), ["CPU samples"], 0),
        (
            held(WALL, WALL, profile_name=["MainThread", "worker"]),
            ["Wall time · profile_name=MainThread", "Wall time · profile_name=worker"],
            0,
        ),
        (held(WALL, WALL), ["Wall time · 1", "Wall time · 2"], 0),
    ],
)
def test_a_file_has_a_tab_per_profile_and_prefers_time_to_sample_counts(
    file: dict[str, Any], labels: list[str], first: int
) -> None:
    made = in_node(
        "pages/upload/file_pairs", "[m.tabsOf(data).map((tab) => tab.label), m.firstTab(m.tabsOf(data))]", file
    )
    assert made == [labels, first]


@pytest.mark.parametrize(
    ("left", "right", "pairs"),
    [
        (held(SAMPLES, CPU), held(CPU, SAMPLES), [(SAMPLES, 0, 1), (CPU, 1, 0)]),
        (held(SAMPLES, CPU), held(CPU), [(CPU, 1, 0)]),
        (held(CPU), held(OTHER_CPU), [(CPU, 0, 0)]),
        (held(CPU), held(OTHER_CPU, CPU), [(CPU, 0, 1)]),
        (held(WALL, WALL), held(WALL, WALL), [(WALL, 0, 0), (WALL, 1, 1)]),
        (held(WALL, WALL), held(WALL), [(WALL, 0, 0)]),
        (held(WALL), held(CPU), []),
    ],
)
def test_two_files_are_paired_by_type_then_by_measured_quantity(
    left: dict[str, Any], right: dict[str, Any], pairs: list[tuple[str, int, int]]
) -> None:
    expression = "m.pairsOf(...data).map(({ type, graphs }) => [type, graphs[0].number, graphs[1].number])"
    made = in_node("pages/upload/file_pairs", expression, [left, right])
    assert [tuple(one) for one in made] == pairs


def test_a_file_is_stored_under_a_name_that_needs_no_quotes() -> None:
    names = {
        "cpu.pb.gz": "cpu",
        "C:\\work\\My Profile (2).speedscope.json": "My-Profile-2",
        "checkout.pprof": "checkout",
        "v1.2.folded": "v1.2",
        "日本.txt": "uploaded",
        "": "uploaded",
    }
    made = in_node("pages/upload/file_pairs", "data.map(m.serviceNameOf)", list(names))
    assert dict(zip(names, made, strict=True)) == names


def test_the_page_lists_every_supported_format() -> None:
    assert set(CREATED_BY) == set(FileFormat)


def test_the_threads_of_two_files_are_paired_by_name_in_any_order() -> None:
    left = held(CPU, CPU, CPU, thread=["work", "io", "old"])
    right = held(CPU, CPU, CPU, thread=["new", "work", "io"])
    expression = "m.pairsOf(...data).map(({ graphs }) => graphs.map(({ labels }) => labels.thread))"
    pairs = in_node("pages/upload/file_pairs", expression, [left, right])
    assert pairs == [["work", "work"], ["io", "io"], ["old", "new"]]
