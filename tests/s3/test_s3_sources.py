"""The values of `--restore` that name something on a real S3 server."""

from pathlib import Path

import pytest

from requorum.common.parsing.location import S3Url
from requorum.offline.backups.stores.s3_client import S3Client
from tests.unit.run.snapshots.snapshot_files import GOOD, PACKERS, TAKEN, accepted, backup, refused


def test_each_form_and_fault(s3_url: S3Url, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    client, url = S3Client(s3_url), s3_url / "prod-20260301T020000Z"
    for file in backup(tmp_path).iterdir():
        client.call("put_object", url / file.name, Body=file.read_bytes())
    client.call("put_object", s3_url / "nightly.zip", Body=PACKERS["a.zip"](GOOD))
    for name in ("", "/", "/manifest.json", "/snapshot.db"):
        assert accepted(f"{url}{name}").taken_at == TAKEN.timestamp()
    assert accepted(s3_url / "nightly.zip").size == len(GOOD)
    assert str(url) in refused(s3_url).remedy
    assert refused(s3_url / "absent").code == "snapshot-not-found"
    assert "bucket does not exist" in refused("s3://no-such-bucket/a").summary

    client.call("put_object", url / "snapshot.db", Body=GOOD[:-1])
    assert refused(url).code == "snapshot-damaged"
    client.call("delete_object", url / "manifest.json")
    assert "no complete backup" in refused(url).summary
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")
    assert "rejected the credentials" in refused(url).summary
