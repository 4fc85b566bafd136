"""Requests to an S3 bucket, through boto3.

Every failure becomes a StoreError in our own words. The texts of boto3 may contain credentials, and are never shown.
A server's message is quoted without them.
"""

import base64
import errno
import hashlib
import logging
import os
import re
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple
from urllib.parse import quote, urlsplit

lazy import boto3
lazy from botocore.config import Config

from requorum.common.parsing.location import S3Url
from requorum.common.parsing.urls import HIDDEN
from requorum.common.shell import sh
from requorum.common.text import first_line
from requorum.offline.backups.stores.base import StoreError
from requorum.remote.redact import redact


class Limits(NamedTuple):
    """How long a request may go without progress, and how often it is tried."""

    seconds: float
    attempts: int


QUICK, NORMAL, TRANSFER = Limits(3, 1), Limits(8, 3), Limits(60, 4)

_CREDENTIALS = "Check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or the profile that AWS_PROFILE names."
_ENDPOINT = "Check the network, the S3 server, and AWS_ENDPOINT_URL or the profile's `endpoint_url`."
_SETTINGS = "Check the AWS variables and ~/.aws/config."
_STYLE = "Set the addressing style in the AWS profile:\n  aws configure set s3.addressing_style"
_PIP = sh(t"Install it:\n  {sys.executable} -m pip install")
_SSE, _SSE_KEY = "REQUORUM_S3_SSE", "REQUORUM_S3_SSE_KMS_KEY_ID"
_ENCRYPTION = (
    f"If the bucket requires server-side encryption, set {_SSE} to AES256 or aws:kms, and {_SSE_KEY} to any KMS key."
)
_CREATING = ("put_object", "create_multipart_upload")
"""The operations that choose an object's encryption. S3 rejects those headers in any other."""
_TOKEN = re.compile(r"[A-Za-z0-9+/=%]{40,}")


class _Fault(NamedTuple):
    reason: str
    advice: str
    number: int | None = None


_FAULTS = {
    "NoSuchKey 404": _Fault("there is no such object", "Check the URL and AWS_ENDPOINT_URL.", errno.ENOENT),
    "NoSuchBucket": _Fault(
        "the bucket does not exist", "Check the bucket's name and AWS_ENDPOINT_URL. Requorum does not create buckets."
    ),
    "InvalidAccessKeyId SignatureDoesNotMatch InvalidToken": _Fault(
        "the server rejected the credentials", _CREDENTIALS
    ),
    "ExpiredToken SSOError TokenRetrievalError LoginRefreshRequired LoginTokenLoadError": _Fault(
        "the credentials have expired", "Log in again, or renew AWS_SESSION_TOKEN."
    ),
    "NoCredentialsError PartialCredentialsError CredentialRetrievalError": _Fault(
        "no complete AWS credentials were found", _CREDENTIALS
    ),
    "ProfileNotFound ConfigParseError": _Fault(
        "the AWS profile is missing or malformed", "Check AWS_PROFILE, ~/.aws/config and ~/.aws/credentials."
    ),
    "AccessDenied 403": _Fault(
        "the credentials are not allowed to {action}", f"Check the access policy. {_CREDENTIALS}", errno.EACCES
    ),
    "MissingDependencyException": _Fault(
        "these AWS settings need botocore[crt], which is not installed", f"{_PIP} 'botocore[crt]'"
    ),
    "SecondLevelDomainForbidden PathStyleDomainForbidden VirtualHostDomainRequired": _Fault(
        "the server needs the bucket's name in the host name", f"{_STYLE} virtual"
    ),
    "InvalidS3AddressingStyleError": _Fault("the addressing style is not auto, path or virtual", f"{_STYLE} auto"),
    "InvalidDNSNameError": _Fault("the bucket's name cannot be part of a host name", f"{_STYLE} path"),
    "RequestTimeTooSkewed": _Fault("the server's clock differs too much from this machine's", "Correct the clock."),
    "AuthorizationHeaderMalformed PermanentRedirect InvalidRegionError": _Fault(
        "the region is wrong", "Set AWS_REGION to the bucket's region."
    ),
    "InvalidObjectState": _Fault(
        "the object is in an archive storage class", "Retrieve it with `aws s3api restore-object`.", errno.ENODATA
    ),
    "PreconditionFailed ConditionalRequestConflict": _Fault(
        "another process has written the object", "Try again.", errno.EEXIST
    ),
    "NotImplemented 501": _Fault("the server does not implement the request to {action}", _ENDPOINT, errno.ENOSYS),
    "SSLError": _Fault(
        "the TLS connection to the server failed",
        "Check AWS_ENDPOINT_URL. For a private CA, set AWS_CA_BUNDLE to its file.",
    ),
    "ReadTimeoutError": _Fault("the S3 server did not respond in time", _ENDPOINT),
    "ConnectionClosedError ResponseStreamingError IncompleteReadError": _Fault(
        "the connection to the S3 server was lost", _ENDPOINT
    ),
    "ConnectionError": _Fault("the S3 server is unreachable", _ENDPOINT),
    "ValueError": _Fault(
        "an AWS setting is malformed", "Check the AWS variables. AWS_ENDPOINT_URL must begin with https:// or http://."
    ),
    "HTTPClientError": _Fault("the request to {action} failed with {name}", _ENDPOINT),
    "BotoCoreError": _Fault("boto3 cannot make the request to {action} ({name})", _SETTINGS),
    "ClientError": _Fault(
        "the request to {action} failed with {name}", "Check the bucket's settings and the S3 server's log."
    ),
}
"""By the server's error codes or botocore's exception classes. The first that matches counts."""


def _explain(error: Exception, reply: dict[str, Any], url: S3Url, operation: str) -> _Fault:
    """Return the reason, the advice and the error number for a failure. `reply` is empty unless a server sent it."""
    code = str(reply.get("Error", {}).get("Code", ""))
    kinds = {code, *(kind.__name__ for kind in type(error).__mro__)}
    faults = (fault for codes, fault in _FAULTS.items() if kinds.intersection(codes.split()))
    reason, advice, number = next(faults, _FAULTS["HTTPClientError"])
    if operation in _CREATING and reply.get("ResponseMetadata", {}).get("HTTPStatusCode") in (400, 403):
        advice += f"\n{_ENCRYPTION}"
    if "ConnectionError" in kinds:
        host = urlsplit(getattr(error, "kwargs", {}).get("endpoint_url", "")).hostname or ""
        if host.startswith(f"{url.bucket}.") and ".amazonaws." not in host:
            advice += f"\nThe bucket's name was put in the host name, which the server may not support. {_STYLE} path"
    action = {"list": "list", "get": "read", "head": "read", "delete": "delete"}.get(operation.split("_")[0], "write")
    name = code if re.fullmatch(r"[\w.]{1,64}", code) else type(error).__name__
    return _Fault(reason.format(action=action, name=name), advice, number)


def _encryption_arguments(url: S3Url) -> dict[str, str]:
    """Return the server-side encryption that the environment asks for. Raises StoreError."""
    key = os.environ.get(_SSE_KEY, "")
    method = os.environ.get(_SSE) or ("aws:kms" if key else "")
    if method not in ("", "AES256", "aws:kms", "aws:kms:dsse"):
        raise StoreError(url, f"{_SSE} is not AES256, aws:kms or aws:kms:dsse", "Correct or unset it.")
    if key and method == "AES256":
        raise StoreError(url, f"{_SSE_KEY} is set, but AES256 uses no KMS key", f"Unset it, or set {_SSE} to aws:kms.")
    return {name: value for name, value in (("ServerSideEncryption", method), ("SSEKMSKeyId", key)) if value}


class S3Client:
    """A client with the standard AWS settings. Threads may share it. Creating it makes no request."""

    def __init__(self, url: S3Url, limits: Limits = NORMAL) -> None:
        try:
            open_session = boto3.Session  # This imports boto3.
        except ImportError:
            advice = f"{_PIP} boto3"
            raise StoreError(url, "S3 needs boto3 (the extra `requorum[s3]`), which is not installed", advice) from None
        for name in ("botocore", "urllib3"):  # they log tokens and URLs, which pytest would capture
            logging.getLogger(name).setLevel(logging.CRITICAL)
        with self.translated(url, "list"):
            self._session = open_session(region_name=os.environ.get("AWS_REGION") or None)
        self._limits, self._lock = limits, threading.Lock()
        self._clients: dict[Limits, Any] = {}

    @contextmanager
    def translated(self, url: S3Url, operation: str) -> Iterator[None]:
        """Turn any failure of boto3 into a StoreError."""
        try:
            yield
        except Exception as error:  # noqa: BLE001 - its parsers and credential providers have no common base class
            response = getattr(error, "response", None)
            reply = response if isinstance(response, dict) else {}
            reason, advice, number = _explain(error, reply, url, operation)
            message = reply.get("Error", {}).get("Message")
            if message and number != errno.ENOENT and (shown := self._without_credentials(str(message))):
                reason += f' (the server says "{shown}")'
            raise StoreError(url, reason, advice, number) from None

    def _without_credentials(self, message: str) -> str:
        """Return a server's message as one short line; empty if the credentials to remove from it are not known."""
        try:
            keys = self._session.get_credentials().get_frozen_credentials()
        except Exception:  # noqa: BLE001 - the failure may have been that of a credential provider
            return ""
        for secret in sorted(filter(None, (keys.access_key, keys.secret_key, keys.token)), key=len, reverse=True):
            message = message.replace(secret, HIDDEN).replace(quote(secret, safe=""), HIDDEN)
        return first_line(_TOKEN.sub(HIDDEN, redact(" ".join(message.split()))), 400)

    def _client(self, limits: Limits) -> Any:
        with self._lock:
            if limits not in self._clients:
                config = Config(
                    connect_timeout=limits.seconds,
                    read_timeout=limits.seconds,
                    retries={"mode": "standard", "total_max_attempts": limits.attempts},
                    # Many compatible servers reject the newer checksums. A signed Content-MD5 protects each body.
                    request_checksum_calculation="when_required",
                    response_checksum_validation="when_required",
                    s3={"payload_signing_enabled": False},
                )
                self._clients[limits] = self._session.client("s3", config=config)
            return self._clients[limits]

    def call(self, operation: str, url: S3Url, limits: Limits | None = None, **arguments: Any) -> Any:
        if "Body" in arguments:
            digest = hashlib.md5(arguments["Body"], usedforsecurity=False).digest()
            arguments["ContentMD5"] = base64.b64encode(digest).decode()
        if operation in _CREATING:
            arguments |= _encryption_arguments(url)
        with self.translated(url, operation):
            return getattr(self._client(limits or self._limits), operation)(Bucket=url.bucket, Key=url.key, **arguments)

    def pages(self, operation: str, url: S3Url, **arguments: Any) -> list[Any]:
        """Return every page of a listing of the names below a URL.

        The prefix must not include the start of a name, because SeaweedFS then loses every page after the first.
        """
        with self.translated(url, operation):
            paginator = self._client(self._limits).get_paginator(operation)
            return list(paginator.paginate(Bucket=url.bucket, Prefix=url.prefix, **arguments))
