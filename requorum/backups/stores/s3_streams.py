"""Read and write S3 objects as streams, in bounded memory. boto3's own transfers cannot be written to or read from."""

from __future__ import annotations

import io
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from typing import Any

from requorum.backups.stores.base import StoreError, Write
from requorum.backups.stores.s3_client import QUICK, TRANSFER, Limits, S3Client
from requorum.parsing.location import S3Url

PART_BYTES = 16 << 20
"""S3 allows 10,000 parts, so a file can have 156 GiB."""
_PARALLEL_PARTS = 3


class Download(io.RawIOBase):
    """The content of an object. If a connection breaks after it has delivered data, another continues from there."""

    _body: Any = None

    def __init__(self, client: S3Client, url: S3Url, limits: Limits | None) -> None:
        self._client, self._url, self._limits = client, url, limits
        response = client.call("get_object", url, limits)
        self._body, self._etag = response["Body"], response.get("ETag", "*")
        self._position = self._connected_at = 0

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        try:
            with self._client.translated(self._url, "get_object"):
                data = self._body.read(len(buffer))
        except StoreError:
            if self._position == self._connected_at:
                raise
            self._body.close()
            self._connected_at, rest = self._position, f"bytes={self._position}-"
            self._body = self._client.call("get_object", self._url, self._limits, Range=rest, IfMatch=self._etag)[
                "Body"
            ]
            return self.readinto(buffer)
        buffer[: len(data)] = data
        self._position += len(data)
        return len(data)

    def close(self) -> None:
        if self._body is not None:
            self._body.close()
        super().close()


@contextmanager
def upload(client: S3Client, url: S3Url) -> Iterator[Write]:
    """Yield a function that appends to an object. The object appears only if the block ends normally."""
    parts = _Upload(client, url)
    try:
        with parts.pool:
            yield parts.write
            parts.complete()
    except BaseException:
        if parts.id:
            with suppress(StoreError):
                client.call("abort_multipart_upload", url, QUICK, UploadId=parts.id)
        raise


class _Upload:
    def __init__(self, client: S3Client, url: S3Url) -> None:
        self._client, self._url = client, url
        self._buffer = io.BytesIO()
        self._parts: list[Future[Any]] = []
        self.pool = ThreadPoolExecutor(_PARALLEL_PARTS)
        self.id = ""

    def write(self, data: bytes) -> None:
        rest = memoryview(data)
        while rest:  # some servers require parts of equal size
            if self._buffer.tell() == PART_BYTES:
                self._send_part()
            rest = rest[self._buffer.write(rest[: PART_BYTES - self._buffer.tell()]) :]

    def complete(self) -> None:
        if not self.id:
            self._call("put_object", Body=self._buffer.getvalue())
            return
        self._send_part()
        parts = [{"PartNumber": number, "ETag": part.result()["ETag"]} for number, part in enumerate(self._parts, 1)]
        self._call("complete_multipart_upload", UploadId=self.id, MultipartUpload={"Parts": parts})

    def _send_part(self) -> None:
        self.id = self.id or self._call("create_multipart_upload")["UploadId"]
        if len(self._parts) >= _PARALLEL_PARTS:
            self._parts[-_PARALLEL_PARTS].result()
        body, self._buffer = self._buffer.getvalue(), io.BytesIO()
        number = len(self._parts) + 1
        self._parts.append(self.pool.submit(self._call, "upload_part", UploadId=self.id, PartNumber=number, Body=body))

    def _call(self, operation: str, **arguments: Any) -> Any:
        return self._client.call(operation, self._url, TRANSFER, **arguments)
