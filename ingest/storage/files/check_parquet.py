"""Verifies a Parquet file by its own checksums."""

from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq


def verify_parquet(path: Path) -> None:
    """Read every page of a Parquet file, a row group at a time. Raises ValueError if it is damaged."""
    try:
        with pq.ParquetFile(path, page_checksum_verification=True) as file:
            rows = sum(file.read_row_group(group, use_threads=False).num_rows for group in range(file.num_row_groups))
            if rows != file.metadata.num_rows:
                raise ValueError(f"the file has {rows} rows instead of {file.metadata.num_rows}")
    except (pa.ArrowException, OSError) as error:
        raise ValueError(" ".join(str(error).split())) from error
