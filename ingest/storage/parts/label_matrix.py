"""Label sets as a matrix of codes, so that they can be combined, grouped and written without an object for each."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
import pyarrow as pa

from ingest.profiles.stacks.columns import I64, Labels
from ingest.storage.parts.sample_groups import offsets_of


@dataclass(frozen=True, slots=True)
class LabelMatrix:
    """n label sets. Names and values are sorted, so codes compare as their values do."""

    names: Sequence[str]
    values: Sequence[str]  #: code 0 means a missing label; an empty value has its own code
    codes: I64  #: int64[n, names], indexes into ``values``

    @classmethod
    def of(cls, label_sets: Sequence[Labels]) -> LabelMatrix:
        pairs = {pair for labels in label_sets for pair in labels}
        names, values = sorted({name for name, _ in pairs}), sorted({value for _, value in pairs})
        numbers: dict[str | None, int] = {value: number for number, value in enumerate(values, start=1)}
        codes = [[numbers.get(labels.get(name), 0) for name in names] for labels in map(dict, label_sets)]
        return cls(names, ["", *values], np.array(codes, np.int64).reshape(len(label_sets), len(names)))

    def take(self, rows: I64) -> LabelMatrix:
        return replace(self, codes=self.codes[rows])

    def united(self, rows: I64, defaults: I64) -> LabelMatrix:
        """Return the union of each set in ``rows`` with the set in ``defaults``. The former takes precedence."""
        codes = self.codes[rows]
        return replace(self, codes=np.where(codes, codes, self.codes[defaults]))

    def without(self, names: Collection[str]) -> LabelMatrix:
        return replace(self, codes=self.codes * [name not in names for name in self.names])

    def column(self, name: str) -> I64:
        """Return the code of one label in each set."""
        return self.codes[:, self.names.index(name)] if name in self.names else np.zeros(len(self.codes), np.int64)

    def texts(self, codes: I64) -> Any:
        """Return the values with these codes as an Arrow array."""
        return pa.array(self.values, pa.string()).take(codes)

    def maps(self, map_type: Any) -> Any:
        """Return the label sets as an Arrow array of maps."""
        row, name = np.nonzero(self.codes)
        offsets = pa.array(offsets_of(np.count_nonzero(self.codes, axis=1)), pa.int32())
        names = pa.array(self.names, pa.string()).take(name)
        return pa.MapArray.from_arrays(offsets, names, self.texts(self.codes[row, name]), type=map_type)
