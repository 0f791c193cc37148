"""``phlareweb.open`` reads an S3 bucket."""

from collections.abc import Iterator
from pathlib import Path

import pytest

import phlareweb
from phlareweb.archive.errors import ArchiveError
from tests.support.archive.stored import STACKS, merge, profile, upload
from tests.support.cluster.s3_server import BUCKET, S3Server

pytestmark = [pytest.mark.integration, pytest.mark.slow]


@pytest.fixture
def s3(tmp_path: Path) -> Iterator[S3Server]:
    server = S3Server(tmp_path / "s3.log")
    server.start()
    try:
        yield server
    finally:
        server.stop()


def test_an_s3_bucket_with_a_prefix_can_be_opened(
    s3: S3Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = tmp_path / "bucket"
    merge(folder / "team-a", upload(folder / "team-a", map(profile, range(60)), 1), 100)
    upload(folder / "team-a", map(profile, range(50, 70)), 10)
    for file in folder.rglob("*.*"):
        s3.client.upload_file(str(file), BUCKET, f"profiles/{file.relative_to(folder)}")
    stored = s3.stored()
    for name, value in s3.environment("profiles").items():
        monkeypatch.setenv(name, value)
    with phlareweb.open(f"s3://{BUCKET}/profiles", profile_type="cpu") as archive:
        assert archive.sql("SELECT count(*), count(DISTINCT time) FROM profiles").fetchall() == [(70, 70)]
        (joined,) = archive.sql("SELECT count(*) FROM samples JOIN stacks USING (block, stack_id)").fetchall()
        assert joined == (70 * len(STACKS),)
    assert s3.stored() == stored
    with pytest.raises(ArchiveError, match="nowhere cannot be read"):
        phlareweb.open("s3://nowhere")
