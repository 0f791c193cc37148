"""Uploads work with every kind of boto3 credentials, with minimal permissions, and over HTTPS to servers that lack
Amazon's newer checksums.
"""

import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster import launcher
from tests.support.cluster.launcher import clean_environment
from tests.support.cluster.strict_s3 import KEY_ID, SECRET, TOKEN, StrictS3

pytestmark = pytest.mark.integration

BLOCK_ID = "01JD0000000000000000000000"
#: The largest file needs a multipart upload.
FILES = {"profiles.parquet": b"p" * (9 << 20), "strings.parquet": b"s" * 20}

#: Ships a block and copies it back as a worker does, in a process with the settings of the environment.
SHIP_AND_READ = """
import sys, pathlib, django
django.setup()
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.storage.block.shipper import ship_block
block, copy = map(pathlib.Path, sys.argv[1:])
bucket = blocks_bucket()
for _ in range(2):
    print(ship_block(block, bucket, "tenant", lambda meta: None).objects_put)
for key in (f"tenant/{block.name}/{file.name}" for file in block.iterdir()):
    bucket.download(key, copy / key.rpartition("/")[2])
"""

LOOK = """
import django
django.setup()
from ingest.adapters.catalogue.storages_bucket import check_block_storage
print(check_block_storage())
"""

CHECK_IN_THREADS = """
import threading, django
django.setup()
from ingest.adapters.catalogue.storages_bucket import check_block_storage
for _ in range(3):
    thread = threading.Thread(target=lambda: print(check_block_storage()))
    thread.start()
    thread.join()
"""

KEYS = {"AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_SESSION_TOKEN": TOKEN}


@pytest.fixture
def store(tmp_path: Path) -> Iterator[StrictS3]:
    made = StrictS3(tmp_path)
    made.start()
    yield made
    made.stop()


@pytest.fixture
def block(tmp_path: Path) -> Path:
    folder = tmp_path / "blocks" / BLOCK_ID
    folder.mkdir(parents=True)
    for name, content in FILES.items():
        (folder / name).write_bytes(content)
    rows = [{"path": name, "size_bytes": len(content)} for name, content in FILES.items()]
    (folder / "meta.json").write_text(json.dumps({"version": 1, "id": BLOCK_ID, "files": rows}))
    return folder


def run(store: StrictS3, code: str, variables: dict[str, str], *arguments: Path) -> subprocess.CompletedProcess[str]:
    environment = {
        **clean_environment(),
        "DJANGO_SETTINGS_MODULE": "phlareweb.settings",
        "PHLARE_DATA_DIR": str(store.folder / "data"),
        **store.environment(),
        **variables,
    }
    return launcher.run(["-c", code, *map(str, arguments)], environment)


def ship_and_read(store: StrictS3, block: Path, variables: dict[str, str]) -> str:
    """Ship the block and read it back; returns how many objects each of two runs put."""
    copy = store.folder / "copy"
    copy.mkdir()
    ended = run(store, SHIP_AND_READ, variables, block, copy)
    assert ended.returncode == 0, ended.stderr[-3000:]
    assert {path.name: path.read_bytes() for path in copy.iterdir()} == {
        path.name: path.read_bytes() for path in block.iterdir()
    }
    return ended.stdout


@pytest.mark.parametrize(
    "variables",
    [
        pytest.param(KEYS, id="boto3's variables"),
        pytest.param(
            {
                "PHLARE_S3_ACCESS_KEY_ID": KEY_ID,
                "PHLARE_S3_SECRET_ACCESS_KEY": SECRET,
                "PHLARE_S3_SESSION_TOKEN": TOKEN,
            },
            id="our variables",
        ),
        pytest.param(
            {"PHLARE_S3_ACCESS_KEY_ID": KEY_ID, "PHLARE_S3_SECRET_ACCESS_KEY": SECRET, "AWS_SESSION_TOKEN": TOKEN},
            id="our variables and boto3's token",
        ),
    ],
)
def test_temporary_keys_open_the_bucket(store: StrictS3, block: Path, variables: dict[str, str]) -> None:
    assert ship_and_read(store, block, variables) == "3\n0\n"
    assert store.refused == []


def test_a_web_identity_role_is_assumed_from_the_aws_environment_variables(
    store: StrictS3, block: Path, tmp_path: Path
) -> None:
    (tmp_path / "token").write_text("word of the cluster")
    role = {
        "AWS_ROLE_ARN": "arn:aws:iam::123456789012:role/profiles",
        "AWS_WEB_IDENTITY_TOKEN_FILE": str(tmp_path / "token"),
        "AWS_ROLE_SESSION_NAME": "ingester-0",
    }
    assert ship_and_read(store, block, role) == "3\n0\n"
    assumed = store.assumed[0]
    assert (assumed["Action"], assumed["WebIdentityToken"]) == ("AssumeRoleWithWebIdentity", "word of the cluster")
    assert (assumed["RoleArn"], assumed["RoleSessionName"]) == (role["AWS_ROLE_ARN"], "ingester-0")


def test_a_role_of_the_shared_configuration_is_assumed(store: StrictS3, block: Path, tmp_path: Path) -> None:
    (tmp_path / "config").write_text(
        "[profile base]\naws_access_key_id = lasting\naws_secret_access_key = secret\n"
        "[profile work]\nrole_arn = arn:aws:iam::123456789012:role/profiles\nsource_profile = base\n"
    )
    profile = {"AWS_CONFIG_FILE": str(tmp_path / "config"), "AWS_PROFILE": "work"}
    assert ship_and_read(store, block, profile) == "3\n0\n"
    assert store.assumed[0]["Action"] == "AssumeRole"
    store.assumed.clear()
    assert run(store, CHECK_IN_THREADS, profile).stdout == 3 * "S3, bucket profiles\n"
    assert len(store.assumed) == 1, "the threads of a process share its credentials"


def test_an_endpoint_configured_only_in_boto3_gets_no_amazon_checksums_either(store: StrictS3, block: Path) -> None:
    assert ship_and_read(store, block, {**KEYS, "PHLARE_S3_ENDPOINT_URL": "", "AWS_ENDPOINT_URL_S3": store.endpoint})
    assert store.refused == []


def test_checksums_are_sent_when_configured(store: StrictS3, block: Path, tmp_path: Path) -> None:
    ended = run(store, SHIP_AND_READ, {**KEYS, "AWS_REQUEST_CHECKSUM_CALCULATION": "when_supported"}, block, tmp_path)
    assert ended.returncode != 0
    assert set(store.refused) == {"NotImplemented"}


def test_uploads_and_reads_need_no_permission_to_list(store: StrictS3, block: Path) -> None:
    store.may_list = False
    assert ship_and_read(store, block, KEYS) == "3\n0\n"


@pytest.mark.parametrize(
    ("allowed", "variables", "said"),
    [
        pytest.param({}, KEYS, "S3, bucket profiles", id="everything"),
        pytest.param({"may_list": False}, KEYS, "lack s3:ListBucket on bucket profiles", id="no listing"),
        pytest.param({"may_read": False}, KEYS, "lack s3:GetObject on bucket profiles", id="no reading"),
        pytest.param({}, {**KEYS, "AWS_SESSION_TOKEN": "old"}, "InvalidToken", id="a token that has expired"),
        pytest.param({}, {}, "Unable to locate credentials", id="no credentials"),
    ],
)
def test_missing_credentials_or_permissions_are_reported(
    store: StrictS3, allowed: dict[str, bool], variables: dict[str, str], said: str
) -> None:
    for name, value in allowed.items():
        setattr(store, name, value)
    ended = run(store, LOOK, variables)
    assert said in ended.stdout + ended.stderr


def test_no_test_contacts_a_metadata_endpoint() -> None:
    assert os.environ["AWS_EC2_METADATA_DISABLED"] == "true"
    assert clean_environment()["AWS_EC2_METADATA_DISABLED"] == "true"
