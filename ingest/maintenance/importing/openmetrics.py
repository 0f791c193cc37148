"""Imports an OpenMetrics text file in which every sample has a timestamp."""

import re
from collections.abc import Iterator
from functools import lru_cache
from pathlib import Path
from typing import Any, Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import xxhash

from ingest.maintenance.importing.source import SampleBatch, UnreadableSourceError
from ingest.profiles.labels.selector import METRIC_NAME_LABEL
from ingest.promql.series import Labels, Series

_BYTES_AT_ONCE: Final = 8 << 20
_END: Final = "# EOF"
_NUMBER: Final = r"[-+]?(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d+)?"
_VALUE: Final = rf"{_NUMBER}|[-+]?(?i:inf|infinity|nan)"
#: A sample line is a series, a value and a timestamp in seconds, optionally followed by an exemplar.
_SERIES: Final = r'[^\s{]*(?:\{(?:[^"}]|"(?:[^"\\]|\\.)*")*\})?'
_SAMPLE: Final = rf"^(?P<series>{_SERIES}) (?P<value>{_VALUE}) (?P<time>{_NUMBER})(?: # .*)?$"
_WITHOUT_TIME: Final = re.compile(rf"{_SERIES} (?:{_VALUE})(?: # .*)?")
_TEXT: Final = r'"(?:[^"\\]|\\.)*"'
_NAME: Final = re.compile(r"[a-zA-Z_:][a-zA-Z0-9_:]*")
#: A label pair, or a quoted metric name.
_PAIR: Final = re.compile(rf" *(?:([a-zA-Z_][a-zA-Z0-9_]*|{_TEXT}) *= *)?({_TEXT}) *(?:,|$)")
_ESCAPE: Final = re.compile(r'\\([\\"n])')
#: Far beyond any storable timestamp, but still fits int64 in milliseconds.
_MAX_SECONDS: Final = 1e15


class OpenMetricsFile:
    """An :class:`ingest.maintenance.importing.source.ImportSource` for an OpenMetrics file."""

    labels: Labels = ()

    def __init__(self, path: Path) -> None:
        """Open an OpenMetrics file as a source. Raises OSError if the file is not accessible."""
        self._path = path
        self.name = str(path)
        self.size_bytes = path.stat().st_size

    def fingerprint(self) -> bytes:
        """Return a hash of the content."""
        digest = xxhash.xxh3_128()
        with self._path.open("rb") as file:
            while data := file.read(_BYTES_AT_ONCE):
                digest.update(data)
        return digest.digest()

    def batches(self) -> Iterator[SampleBatch]:
        """Yield the samples of all lines. Several concatenated OpenMetrics files are read as a single file."""
        before, last = 0, ""
        with self._path.open("rb") as file:
            while data := file.read(_BYTES_AT_ONCE) + file.readline(_BYTES_AT_ONCE):
                lines = self._lines(data, before)
                yield SampleBatch(self._series(lines, before), len(data))
                before += len(lines)
                written = lines.filter(pc.not_equal(lines, ""))
                last = written[-1].as_py() if len(written) else last
        if last != _END:
            raise UnreadableSourceError(f"{self._path}: the last line is not '{_END}', so the file may be cut off")

    def _lines(self, data: bytes, before: int) -> Any:
        try:
            text = data.decode("utf-8" if before else "utf-8-sig")
        except UnicodeDecodeError as error:
            line = before + data.count(b"\n", 0, error.start) + 1
            raise UnreadableSourceError(
                f"{self._path}, line {line}: not UTF-8 text; if the file is compressed, decompress it first"
            ) from error
        return pc.ascii_rtrim_whitespace(pc.split_pattern(pa.array([text.removesuffix("\n")]), "\n").flatten())

    def _series(self, lines: Any, before: int) -> Series:
        is_sample = pc.and_(pc.not_equal(lines, ""), pc.invert(pc.starts_with(lines, "#")))
        rows = np.flatnonzero(is_sample.to_numpy(zero_copy_only=False))
        found = pc.extract_regex(lines.filter(is_sample), _SAMPLE)

        def fault(sample: int) -> UnreadableSourceError:
            line = lines[int(rows[sample])].as_py()
            why = (
                "has no timestamp"
                if _WITHOUT_TIME.fullmatch(line)
                else 'does not have the form name{label="a"} 1.5 1700000000'
            )
            return UnreadableSourceError(f"{self._path}, line {before + rows[sample] + 1}: {line[:200]!r} {why}")

        if found.null_count:
            raise fault(pc.index(found.is_null(), True).as_py())
        series = found.field("series").dictionary_encode()
        numbers = series.indices.to_numpy()
        labels = []
        for number, text in enumerate(series.dictionary.to_pylist()):
            if (parsed := _labels(text)) is None:
                raise fault(int(np.argmax(numbers == number)))
            labels.append(parsed)
        values, seconds = (found.field(name).cast(pa.float64()).to_numpy() for name in ("value", "time"))
        times_ms = np.rint(seconds.clip(-_MAX_SECONDS, _MAX_SECONDS) * 1000).astype(np.int64)
        order = np.argsort(numbers, kind="stable")
        offsets = np.concatenate(([0], np.cumsum(np.bincount(numbers, minlength=len(labels)))))
        return Series(labels, offsets, times_ms[order], values[order])


@lru_cache(1 << 14)
def _labels(text: str) -> Labels | None:
    """Parse a series such as ``name{label="a"}`` into labels. Return None if it is invalid."""
    name, _, rest = text.partition("{")
    if name and not _NAME.fullmatch(name):
        return None
    pairs = [(METRIC_NAME_LABEL, name)] if name else []
    at, rest = 0, rest.removesuffix("}").strip()
    while at < len(rest):
        if (pair := _PAIR.match(rest, at)) is None:
            return None
        pairs.append((_unquoted(pair[1] or METRIC_NAME_LABEL), _unquoted(pair[2])))
        at = pair.end()
    return tuple(sorted(pairs)) or None


def _unquoted(text: str) -> str:
    return _ESCAPE.sub(lambda found: found[1].replace("n", "\n"), text[1:-1]) if text.startswith('"') else text
