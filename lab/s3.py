"""A real S3 server on loopback: SeaweedFS from conda-forge."""

import json
import os
import secrets
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from unittest import mock

from lab import binaries, wait
from lab.errors import LabError

BUCKET = "backups"
_LOOPBACK = "127.0.0.1"
_PORTS = [f"{part}.port{kind}" for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")]
_OPTIONS = {
    "ip": _LOOPBACK,
    "ip.bind": _LOOPBACK,
    "s3.ip.bind": _LOOPBACK,
    "s3.port.iceberg": 0,
    "master.telemetry": "false",
    "master.volumeSizeLimitMB": 1024,
    "volume.max": 100,
    "volume.minFreeSpace": "100MiB",
}


@contextmanager
def server(directory: Path) -> Iterator[None]:
    """Serve the empty `BUCKET` from `directory`. Meanwhile, this process's AWS variables name only that server."""
    weed = binaries.conda_program("seaweedfs=4.18", "weed")
    key, secret, ports = secrets.token_hex(10), secrets.token_hex(20), _free_ports()
    user = {"name": "lab", "credentials": [{"accessKey": key, "secretKey": secret}], "actions": ["Admin"]}
    users, log = directory / "users.json", directory / "weed.log"
    users.write_text(json.dumps({"identities": [user]}), encoding="utf-8")
    options = {**_OPTIONS, **ports, "dir": directory, "s3.config": users}
    variables = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")} | {
        "AWS_ENDPOINT_URL": f"http://{_LOOPBACK}:{ports['s3.port']}",
        "AWS_ACCESS_KEY_ID": key,
        "AWS_SECRET_ACCESS_KEY": secret,
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "no_proxy": ",".join(filter(None, [_LOOPBACK, os.environ.get("no_proxy")])),
    }
    command = [str(weed), "server", "-s3", *(f"-{name}={value}" for name, value in options.items())]
    with (
        mock.patch.dict(os.environ, variables, clear=True),
        log.open("wb") as output,
        subprocess.Popen(command, cwd=directory, stdout=output, stderr=subprocess.STDOUT) as process,
    ):
        try:
            wait.until(lambda: process.poll() is not None or _accepts_writes(), "SeaweedFS", within=120, every=0.5)
            if process.poll() is not None:
                raise LabError(f"SeaweedFS exited:\n{log.read_text(encoding='utf-8', errors='replace')[-1500:]}")
            yield
        finally:
            process.kill()


def _free_ports() -> dict[str, int]:
    """Choose ports below the ephemeral range, so that no outgoing connection takes one while the server starts."""
    free_ports: list[int] = []
    with ExitStack() as held:
        for port in range(20000 + secrets.randbelow(1000) * 10, 32000):
            try:
                held.enter_context(socket.create_server((_LOOPBACK, port)))
            except OSError:
                continue
            free_ports.append(port)
            if len(free_ports) == len(_PORTS):
                return dict(zip(_PORTS, free_ports, strict=True))
    raise LabError("there are not enough free ports for SeaweedFS")


def _accepts_writes() -> bool:
    """Create the bucket if necessary, and try two writes. The server listens before it has a volume.

    It accepts the first write once it has one volume, and delays the second by about 15 s until it has the others. A
    test's client would repeat that write, and the server may carry out the first attempt after the object's deletion.
    """
    import boto3
    from botocore.config import Config
    from botocore.exceptions import BotoCoreError, ClientError

    client = boto3.Session().client("s3", config=Config(retries={"total_max_attempts": 1}))
    try:
        if not client.list_buckets().get("Buckets"):
            client.create_bucket(Bucket=BUCKET)
        for _ in range(2):
            client.put_object(Bucket=BUCKET, Key="ready", Body=bytes(1 << 20))
            client.delete_object(Bucket=BUCKET, Key="ready")
    except BotoCoreError, ClientError:
        return False
    return True
