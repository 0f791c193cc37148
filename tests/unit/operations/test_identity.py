"""How the identities of the database and the bucket determine the mismatch and the need for recovery."""

from dataclasses import replace

import pytest

from ingest.operations.identity import BucketIdentity, DatabaseIdentity, Mismatch, Pairing

DATABASE, BUCKET = DatabaseIdentity("d", "b", 5), BucketIdentity("b", "d", 5)
NEW = DatabaseIdentity()
CASES = {
    "first start or upgrade": (Pairing(NEW, None), None, False),
    "paired": (Pairing(DATABASE, BUCKET), None, False),
    "killed while pairing": (Pairing(replace(DATABASE, bucket_id=""), BUCKET), None, False),
    "killed while advancing": (Pairing(replace(DATABASE, sequence=6), BUCKET), None, False),
    "older copy": (Pairing(replace(DATABASE, sequence=4), BUCKET), None, True),
    "older retention": (Pairing(replace(DATABASE, has_stale_retention=True), BUCKET), Mismatch.STALE_RETENTION, False),
    "database lost": (Pairing(NEW, BUCKET), Mismatch.DATABASE_REPLACED, True),
    "database lost and recovered": (Pairing(DatabaseIdentity("new", "", 5), BUCKET), Mismatch.DATABASE_REPLACED, False),
    "lost before the upgrade": (Pairing(replace(NEW, is_replacement=True), None), Mismatch.DATABASE_REPLACED, False),
    "accepted": (Pairing(replace(DATABASE, is_replacement=True), BUCKET), None, False),
    "volume not mounted": (Pairing(DATABASE, None), Mismatch.BUCKET_MISSING, False),
    "not mounted at the upgrade": (Pairing(NEW, None, lacks_blocks=True), Mismatch.BUCKET_MISSING, False),
    "another bucket": (Pairing(DATABASE, BucketIdentity("other", "other", 9)), Mismatch.WRONG_BUCKET, False),
}


@pytest.mark.parametrize(("pairing", "mismatch", "is_behind"), CASES.values(), ids=CASES)
def test_mismatch_and_need_for_recovery(pairing: Pairing, mismatch: Mismatch | None, is_behind: bool) -> None:
    assert (pairing.mismatch, pairing.is_behind) == (mismatch, is_behind)
