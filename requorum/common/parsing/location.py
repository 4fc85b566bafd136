"""Where backups are: a path on the control node, or an `s3://` URL."""

import re
from dataclasses import dataclass
from pathlib import Path

_MAX_KEY_BYTES = 1024


@dataclass(frozen=True)
class S3Url:
    """An object or a prefix in a bucket. `/`, `name` and `parent` work as for a `Path`."""

    bucket: str
    key: str = ""
    """Without a slash at either end."""

    def __str__(self) -> str:
        return f"s3://{self.bucket}/{self.key}".rstrip("/")

    def __truediv__(self, name: str) -> S3Url:
        return S3Url(self.bucket, self.prefix + name)

    @property
    def prefix(self) -> str:
        """What the keys below this URL begin with."""
        return f"{self.key}/" if self.key else ""

    @property
    def name(self) -> str:
        return self.key.rpartition("/")[2]

    @property
    def parent(self) -> S3Url:
        return S3Url(self.bucket, self.key.rpartition("/")[0])


Location = Path | S3Url


def is_url(text: str) -> bool:
    """Return whether a text begins with a scheme, such as `s3://`."""
    return bool(re.match(r"[A-Za-z][A-Za-z0-9+]*://", text))


def describe_mistaken_remote(text: str) -> str:
    """Return why a destination for backups would be a local directory although it names another machine; else empty."""
    if is_url(text):
        return ""
    if re.match(r"s3(:|//)", text, re.IGNORECASE):
        return "It is not a valid URL, so it would be a directory on this machine. Write s3://BUCKET/PREFIX."
    if re.match(r"[^/]+:|\\\\", text):
        return (
            "It looks like a place on another machine, but it would be a directory on this one. Mount that place and "
            "name the mount point, or use s3://BUCKET/PREFIX. If you do mean a local directory, begin it with `./`."
        )
    return ""


def parse_location(text: str) -> Location:
    """Parse a path or a URL. Raises ValueError, which does not quote the URL, because that may contain a password."""
    if not is_url(text):
        return Path(text)
    scheme, _, rest = text.partition("://")
    bucket, _, key = rest.partition("/")
    if scheme.lower() != "s3":
        raise ValueError(
            f"{scheme}:// is not supported; write s3://BUCKET/PREFIX, and name the server in AWS_ENDPOINT_URL"
        )
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]{0,254}", bucket) or "?" in key:
        raise ValueError(
            "the URL is not of the form s3://BUCKET/PREFIX; put the server and the credentials in the AWS variables or a profile"
        )
    parts = [part for part in key.split("/") if part]
    if not key.isprintable() or len(key.encode()) > _MAX_KEY_BYTES or {".", ".."} & set(parts):
        raise ValueError(f"the prefix must be at most {_MAX_KEY_BYTES} bytes of printable text, without `.` or `..`")
    return S3Url(bucket, "/".join(parts))
