"""S3 faults that a real server does not produce on demand. The server here is a fake with scripted replies."""

import logging
import os
import sys
import threading
import traceback
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from requorum.common.parsing.location import S3Url
from requorum.inventory import InventoryError, load
from requorum.offline.backups.catalog import open_backups, open_folder
from requorum.offline.backups.stores import s3, s3_client
from requorum.offline.backups.stores.base import StoreError
from requorum.offline.backups.stores.s3_client import QUICK, S3Client
from requorum.run.backup.newest import inspect_newest_backup
from tests.unit.offline.backups.stored_backups import inventory

pytestmark = pytest.mark.slow

URL = S3Url("bucket", "etcd")
SECRET = "hunter2"


class FakeS3(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        self.server.ranges.append(self.headers["Range"])
        reply = self.server.replies.pop(0)
        if reply is None:
            self.rfile.read()  # until the client gives up
            return
        status, body, withheld = reply
        self.send_response(status)
        self.send_header("Content-Length", str(len(body) + withheld))
        self.send_header("ETag", "tag")
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body.encode())

    def do_PUT(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        header = "x-amz-server-side-encryption"
        self.server.encryptions.append((self.headers[header], self.headers[f"{header}-aws-kms-key-id"]))
        self.do_GET()

    def do_POST(self) -> None:
        self.do_PUT()


@pytest.fixture
def fake(monkeypatch: pytest.MonkeyPatch) -> Iterator[HTTPServer]:
    pytest.importorskip("boto3")
    with HTTPServer(("127.0.0.1", 0), FakeS3) as server:
        server.replies, server.ranges, server.encryptions = [], [], []
        for name in [name for name in os.environ if name.startswith(("AWS_", "REQUORUM_S3_"))]:
            monkeypatch.delenv(name)
        for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"):
            monkeypatch.setenv(name, SECRET)
        for name in ("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"):
            monkeypatch.setenv(name, os.devnull)
        monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{server.server_port}/{SECRET}")
        monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        monkeypatch.setenv("no_proxy", "127.0.0.1")
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()
        assert server.replies == []


def failure(status: int, code: str) -> tuple[int, str, int]:
    return status, f"<Error><Code>{code}</Code><Message>{SECRET}</Message></Error>", 0


LISTING = (200, "<R><CommonPrefixes><Prefix>etcd/prod-20260101T000000Z/</Prefix></CommonPrefixes></R>", 0)


@pytest.mark.parametrize(
    ("replies", "reason"),
    [
        ([None], "did not respond in time"),
        ([failure(400, "ExpiredToken")], "have expired"),
        ([(200, f"<html>{SECRET}", 0)], "the request to list failed"),
        ([LISTING, failure(503, "SlowDown")], "failed with SlowDown"),
        ([LISTING, failure(403, "AccessDenied"), failure(403, "AccessDenied")], "not allowed to read"),
    ],
)
def test_a_failure_is_reported_without_secrets(
    fake: HTTPServer, caplog: pytest.LogCaptureFixture, replies: list, reason: str
) -> None:
    fake.replies += replies
    with caplog.at_level(logging.DEBUG), pytest.raises(StoreError, match=reason) as caught:
        open_backups(URL, "prod", quick=True).backups()
    assert SECRET not in "".join([*traceback.format_exception(caught.value), caught.value.advice, caplog.text])


@pytest.mark.parametrize(("method", "key"), [("AES256", None), ("aws:kms", "alias/etcd"), (None, None)])
def test_only_the_request_that_creates_an_object_asks_for_encryption(
    fake: HTTPServer, monkeypatch: pytest.MonkeyPatch, method: str | None, key: str | None
) -> None:
    monkeypatch.setenv("REQUORUM_S3_SSE", method or "")
    monkeypatch.setenv("REQUORUM_S3_SSE_KMS_KEY_ID", key or "")
    monkeypatch.setattr(s3, "PART_BYTES", 4)
    fake.replies += [(200, "<R><UploadId>1</UploadId></R>", 0)] * 5
    client = S3Client(URL)
    for content in (b"one", b"in parts"):
        with s3.upload(client, URL) as write:
            write(content)
    assert fake.encryptions == [(method, key)] * 2 + [(None, None)] * 3


@pytest.mark.parametrize(("method", "key"), [("yes", ""), ("AES256", "alias/etcd")])
def test_wrong_encryption_settings_send_nothing(
    fake: HTTPServer, monkeypatch: pytest.MonkeyPatch, method: str, key: str
) -> None:
    monkeypatch.setenv("REQUORUM_S3_SSE", method)
    monkeypatch.setenv("REQUORUM_S3_SSE_KMS_KEY_ID", key)
    with pytest.raises(StoreError, match="REQUORUM_S3_SSE"):
        S3Client(URL, QUICK).call("put_object", URL, Body=b"")
    assert fake.encryptions == []


@pytest.mark.parametrize(
    ("code", "advice"),
    [
        ("AccessDenied", "REQUORUM_S3_SSE"),
        ("SecondLevelDomainForbidden", "style virtual"),
        ("Other", "bucket's settings"),
    ],
)
def test_a_refusal_quotes_the_server(fake: HTTPServer, code: str, advice: str) -> None:
    fake.replies.append((403, f"<Error><Code>{code}</Code><Message>{SECRET} may\n{{not}}</Message></Error>", 0))
    with pytest.raises(StoreError) as caught:
        S3Client(URL, QUICK).call("put_object", URL, Body=b"")
    assert 'the server says "[redacted] may {not}"' in str(caught.value)
    assert advice in caught.value.advice
    assert "network" not in caught.value.advice


@pytest.mark.usefixtures("fake")
@pytest.mark.parametrize(
    ("setting", "advice"),
    [
        ("s3 =\n addressing_style = dns", "addressing_style auto"),
        ("login_session = ada", "pip install 'botocore[crt]'"),
        ("defaults_mode = fast", "~/.aws/config"),
    ],
)
def test_a_fault_in_the_profile_is_not_blamed_on_the_network(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, setting: str, advice: str
) -> None:
    (tmp_path / "config").write_text(f"[default]\n{setting}\n")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    if "login" in setting:
        if pytest.importorskip("botocore.compat").HAS_CRT:
            pytest.skip("botocore[crt] is installed")
        monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    with pytest.raises(StoreError) as caught:
        open_backups(URL, "prod", quick=True).backups()
    assert advice in caught.value.advice


@pytest.mark.usefixtures("fake")
@pytest.mark.parametrize("host", ["bucket.minio.invalid", "minio.invalid", "bucket.s3.amazonaws.com"])
def test_an_unreachable_virtual_host_suggests_the_path_style(host: str) -> None:
    error = pytest.importorskip("botocore.exceptions").EndpointConnectionError(endpoint_url=f"https://{host}/")
    with pytest.raises(StoreError) as caught, S3Client(URL).translated(URL, "list"):
        raise error
    assert ("addressing_style path" in caught.value.advice) == (host == "bucket.minio.invalid")


def test_a_denied_manifest_is_absent_only_if_it_is_not_listed(fake: HTTPServer) -> None:
    listed = "<R><Contents><Key>etcd/prod-20260101T000000Z/manifest.json</Key></Contents></R>"
    for listing, names in (("<R></R>", []), (listed, ["prod-20260101T000000Z"])):
        fake.replies += [LISTING, failure(403, "AccessDenied"), (200, listing, 0)]
        unread: dict[str, OSError] = {}
        assert open_backups(URL, "prod", quick=True).backups(unread=unread) == []
        assert list(unread) == names


def test_a_download_continues_only_while_it_makes_progress(fake: HTTPServer) -> None:
    fake.replies += [(200, "abc", 3), (206, "def", 0), (200, "abc", 3), (206, "", 3)]
    folder = open_folder(URL)
    with folder.open("file") as stream:
        assert stream.read() == b"abcdef"
    assert fake.ranges == [None, "bytes=3-"]
    with folder.open("file") as stream, pytest.raises(StoreError, match="was lost"):
        stream.read()


def test_a_missing_extra_names_the_install_command(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "boto3", None)
    # An earlier test may have resolved the lazy import, so this declares it again.
    namespace: dict[str, object] = {}
    exec("lazy import boto3", namespace)
    monkeypatch.setitem(vars(s3_client), "boto3", namespace["boto3"])
    [problem], _ = inspect_newest_backup(inventory(to=URL))
    assert "pip install boto3" in problem.remedy


def destination(tmp_path: Path, text: str) -> object:
    path = tmp_path / "prod.yaml"
    path.write_text(f"cluster: prod\netcd: {{hosts: {{a: {{address: 192.0.2.1}}}}}}\nbackup:\n  to: {text}\n")
    return load(path).backup.to


def test_the_inventory_accepts_a_url(tmp_path: Path) -> None:
    assert destination(tmp_path, "s3://bucket/etcd/") == URL
    assert destination(tmp_path, "s3://bucket") / "etcd" == URL


@pytest.mark.parametrize(
    "text", ["s3://", "gs://b", f"s3://id:{SECRET}@b", f"s3://b/x?key={SECRET}", "s3://b/../x", "s3://b/$SITE"]
)
def test_the_inventory_refuses_a_wrong_url(tmp_path: Path, text: str) -> None:
    with pytest.raises(InventoryError, match="backup.to") as caught:
        destination(tmp_path, text)
    assert SECRET not in str(caught.value)
