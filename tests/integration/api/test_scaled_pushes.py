"""The cost of a push grows in proportion to its size, or the push ends within its budget.

``make bench ARGS=scaled_pushes`` scales all pairs of lists and strings.
"""

import io
import random
import struct

import pytest

from ingest.profiles.formats.otlp.convert import convert_otlp
from phlareweb.common.profiles.elf import read_elf_head
from tests.support.formats.push_costs import MIB, measure_push
from tests.support.formats.scaled_messages import SCHEMAS, encode, size_pairs

pytestmark = pytest.mark.integration

SEED, PAIRS_PER_FORMAT = 1, 2


@pytest.mark.parametrize("name", SCHEMAS)
def test_scaled_pushes_end_within_their_budget(name: str) -> None:
    schema = SCHEMAS[name]
    assert measure_push(name, encode(schema, {})).outcome == "stored"
    for _, sizes in random.Random(SEED).sample(list(size_pairs(schema)), PAIRS_PER_FORMAT):
        cost = measure_push(name, encode(schema, sizes))
        assert cost.is_bounded, (sizes, cost)


@pytest.mark.parametrize(
    ("name", "pair"), [("remote write 2", {"series", "help"}), ("OTLP histograms", {"point_attributes", "buckets"})]
)
def test_what_the_series_of_a_push_share_is_read_once(name: str, pair: set[str]) -> None:
    [both_sizes] = [sizes for sizes in size_pairs(SCHEMAS[name]) if sizes[0].keys() == pair]
    measure_push(name, encode(SCHEMAS[name], {}))  # loads the kernels
    small, large = (measure_push(name, encode(SCHEMAS[name], sizes)) for sizes in both_sizes)
    assert not large.outgrows(small), (small, large)


def test_the_services_of_a_gateway_collector_are_all_converted() -> None:
    message = encode(SCHEMAS["OTLP profiles"], {"samples": 2_500})
    converted = convert_otlp(message, 16 * MIB)
    assert len({dict(profile.labels)["service_name"] for profile in converted.profiles}) == 2_500


def test_notes_that_overlap_in_an_elf_file_are_not_read_for_every_header() -> None:
    class CountingFile(io.BytesIO):
        read_bytes = 0

        def read(self, size: int = -1) -> bytes:
            self.read_bytes += len(content := super().read(size))
            return content

    sections = 6_000
    header = b"\x7fELF\x02\x01\x01" + bytes(9)
    header += struct.pack("<2HI3QI6H", 3, 62, 1, 0, 0, 64 + 65_536, 0, 64, 0, 0, 64, sections, 0)
    file = CountingFile(header + bytes(65_536) + struct.pack("<2I4Q24x", 0, 7, 0, 0, 64, 65_536) * sections)
    assert read_elf_head(file).build_id == ""
    assert file.read_bytes < 2 * MIB
