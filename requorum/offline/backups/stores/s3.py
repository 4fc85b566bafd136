"""Backups in an S3 bucket.

S3 cannot rename. So while the backup NAME is written or removed, the object `NAME.part` stands next to it and names the
process. Files count as the remains of a killed process only if they have such a reservation and no manifest.

Objects are streamed in bounded memory. boto3's own transfers cannot be written to or read from.
"""

import errno
import io
import os
import socket
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from email.utils import parsedate_to_datetime
from pathlib import Path
from typing import IO, Any

from requorum.common.parsing.backup_names import MANIFEST
from requorum.common.parsing.location import S3Url
from requorum.offline.backups.format import PARTIAL, Backup, Manifest, is_backup_name, read_newest
from requorum.offline.backups.stores.base import NewBackup, Store, StoreError, Write
from requorum.offline.backups.stores.s3_client import QUICK, TRANSFER, Limits, S3Client
from requorum.remote.control_lock import LockedError, start_time

ABANDONED_AFTER = timedelta(hours=48)
"""When another machine's unfinished backup is removed. It is twice the longest time that a transfer may take."""
_PARALLEL_READS = 8
PART_BYTES = 16 << 20
"""S3 allows 10,000 parts, so a file can have 156 GiB."""
_PARALLEL_PARTS = 3


@dataclass(frozen=True)
class S3Folder:
    """The objects below a prefix."""

    location: S3Url
    client: S3Client = field(compare=False, repr=False)

    def names(self) -> list[str]:
        keys = []
        for page in self.client.pages("list_objects_v2", self.location, Delimiter="/"):
            keys += [file["Key"] for file in page.get("Contents", ())]
            keys += [folder["Prefix"] for folder in page.get("CommonPrefixes", ())]
        return sorted({key.removeprefix(self.location.prefix).rstrip("/") for key in keys} - {""})

    def size(self, name: str) -> int:
        return int(self.client.call("head_object", self.location / name).get("ContentLength", 0))

    def open(self, name: str) -> IO[bytes]:
        limits = None if name == MANIFEST or name.endswith(PARTIAL) else TRANSFER
        return io.BufferedReader(Download(self.client, self.location / name, limits), 1 << 20)


class S3Store(Store):
    """A prefix with one prefix below it for each backup."""

    location: S3Url

    def __init__(self, location: S3Url, cluster: str, client: S3Client) -> None:
        self.location, self.cluster, self._client = location, cluster, client
        self._root = S3Folder(location, client)

    def backups(self, limit: int | None = None, unread: dict[str, OSError] | None = None) -> list[Backup]:
        with ThreadPoolExecutor(_PARALLEL_READS) as pool:
            return read_newest(map(self._folder, self._list("")), limit, unread, pool.map)

    @contextmanager
    def locked(self) -> Iterator[None]:
        for name in self._list(PARTIAL):
            try:
                if self._is_abandoned(name):
                    if MANIFEST not in self._folder(name).names():
                        self._delete_files(name)
                    self._release(name)
            except StoreError:  # credentials need not have the right to delete, and `begin` reports other faults
                break
        yield

    @contextmanager
    def begin(self) -> Iterator[NewBackup]:
        name, now = self._unused_name(lambda name: not self._reserve(name))
        new = _NewPrefix(self._folder(name), now)
        try:
            self._root.size(name + PARTIAL)  # later backups must be able to read this one's manifest
            yield new
        finally:
            with suppress(StoreError):  # the next backup removes the rest
                if not new.is_published:
                    self._delete_files(name)
                self._release(name)

    def remove(self, backup: Backup) -> None:
        name = backup.location.name
        self._put_reservation(name)
        self._delete_files(name)
        self._release(name)

    def _folder(self, name: str) -> S3Folder:
        return S3Folder(self.location / name, self._client)

    def _list(self, suffix: str) -> list[str]:
        """Return the names of backups that occur with a suffix, newest first."""
        names = (name.removesuffix(suffix) for name in self._root.names() if name.endswith(suffix))
        return sorted((name for name in names if is_backup_name(name, self.cluster)), reverse=True)

    def _reserve(self, name: str) -> bool:
        """Take a name, unless it is in use. Timers on two machines may start in the same second."""
        if {name, name + PARTIAL}.intersection(self._root.names()):
            return False
        try:
            self._put_reservation(name, IfNoneMatch="*")
        except StoreError as error:
            if error.errno == errno.EEXIST:
                return False
            if error.errno != errno.ENOSYS:
                raise
            self._put_reservation(name)  # not every server has conditional writes
        return True

    def _put_reservation(self, name: str, **condition: str) -> None:
        owner = f"{os.getpid()} {start_time(os.getpid())} {_process_scope()}"
        self._client.call("put_object", self.location / (name + PARTIAL), None, Body=owner.encode(), **condition)

    def _release(self, name: str) -> None:
        self._client.call("delete_object", self.location / (name + PARTIAL))

    def _is_abandoned(self, name: str) -> bool:
        """Return whether the owner of a reservation has ended. Raises LockedError if it runs on this machine."""
        with self._root.open(name + PARTIAL) as stream:
            pid, _, rest = stream.read(1024).decode(errors="replace").partition(" ")
        started, _, scope = rest.partition(" ")
        if scope and scope == _process_scope() and pid.isdecimal():
            if start_time(int(pid)) == started:
                raise LockedError(
                    f"Another run is in progress: a backup to {self.location}, process {pid} on this machine.",
                    f"Wait until it has ended, or stop it:\nkill {pid}",
                )
            return True
        head = self._client.call("head_object", self.location / (name + PARTIAL))
        try:  # both times are the server's, so a wrong clock on either machine does no harm
            now = parsedate_to_datetime(head["ResponseMetadata"]["HTTPHeaders"]["date"])
            return bool(now - head["LastModified"] >= ABANDONED_AFTER)
        except KeyError, ValueError, TypeError:
            return False

    def _delete_files(self, name: str) -> None:
        url = self.location / name
        for file in sorted(self._folder(name).names(), key=lambda file: file != MANIFEST):
            self._client.call("delete_object", url / file)
        try:
            for page in self._client.pages("list_multipart_uploads", url):
                for upload in page.get("Uploads", ()):
                    if upload["Key"].startswith(url.prefix):
                        self._client.call(
                            "abort_multipart_upload", S3Url(url.bucket, upload["Key"]), UploadId=upload["UploadId"]
                        )
        except StoreError as error:
            if error.errno not in (errno.EACCES, errno.ENOSYS):  # such a bucket needs a lifecycle rule
                raise


class _NewPrefix(NewBackup):
    def __init__(self, folder: S3Folder, taken_at: datetime) -> None:
        super().__init__(taken_at)
        self._folder, self.is_published = folder, False

    def _open(self, name: str) -> AbstractContextManager[Write]:
        return upload(self._folder.client, self._folder.location / name)

    def publish(self, manifest: Manifest) -> Backup:
        for name, file in manifest.files.items():
            if (size := self._folder.size(name)) != file.size:
                reason = f"the server has stored {size} bytes of {name} instead of {file.size}"
                raise StoreError(self._folder.location, reason, "Check the S3 server, and take the backup again.")
        with self._open(MANIFEST) as write:
            write(manifest.text().encode())
        self.is_published = True
        return Backup(self._folder, manifest)


def _process_scope() -> str:
    """Return a text that is equal for processes that can see each other in /proc; empty if that is unknown."""
    try:
        boot = Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()
        return f"{socket.gethostname()} {boot} {os.readlink('/proc/self/ns/pid')} {os.getuid()}"
    except OSError:
        return ""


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
            response = self._client.call("get_object", self._url, self._limits, Range=rest, IfMatch=self._etag)
            self._body = response["Body"]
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
