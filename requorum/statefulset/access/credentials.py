"""Choose the credentials for a member's pod. Those of the control node travel only on standard input."""

import os
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key

from requorum.etcd.tls.pem import certificates_of
from requorum.inventory import EtcdAuth
from requorum.remote import CONTROL_NODE_LABEL, RemoteError
from requorum.remote.credentials import Secret
from requorum.remote.etcd_login import EtcdLogin
from requorum.statefulset.facts.objects import find_etcd_container
from requorum.statefulset.facts.settings import Json, Settings

_VOLUMES_FOR_CERTIFICATES = {"secret", "projected", "configMap", "csi"}


@dataclass(frozen=True)
class Credentials:
    login: bytes = b""
    """USER:PASSWORD from the inventory."""
    pem: bytes = b""
    """The certificate and its key, if they are on the control node."""
    cert: str = ""
    """The certificate's path in the pod otherwise."""
    key: str = ""

    def __repr__(self) -> str:
        return "Credentials(...)"

    @property
    def stdin(self) -> Secret:
        """The input of etcdctl.sh."""
        return Secret(b"%b\n%b\n" % (self.login, self.pem))


def choose_credentials(auth: EtcdAuth | None, settings: Settings, pod_spec: Json) -> Credentials:
    """Raises RemoteError if a file on the control node is unusable."""
    login = b""
    if auth and (password := EtcdLogin(auth).password):
        login = b"%s:%s" % (auth.user.encode(), password)
    if not settings.client_url().startswith("https:"):
        return Credentials(login)
    if auth and auth.cert:
        if os.path.exists(auth.cert) and not _is_mounted(auth.cert, pod_spec):
            return Credentials(login, pem=_read_pair(auth))
        return Credentials(login, cert=auth.cert, key=auth.key)
    if settings.get("trusted-ca-file"):
        return Credentials(login, cert=settings.get("cert-file"), key=settings.get("key-file"))
    return Credentials(login)


def _is_mounted(path: str, pod_spec: Json) -> bool:
    names = {volume["name"] for volume in pod_spec.get("volumes", ()) if _VOLUMES_FOR_CERTIFICATES & volume.keys()}
    mounts = find_etcd_container(pod_spec).get("volumeMounts", ())
    return any(mount["name"] in names and PurePosixPath(path).is_relative_to(mount["mountPath"]) for mount in mounts)


def _read_pair(auth: EtcdAuth) -> bytes:
    """Return the certificates and the key as PEM, without any other line that the files have."""
    try:
        chain = certificates_of(Path(auth.cert).read_bytes())
        # The key is only passed on, and validating it would slow every request down.
        key = load_pem_private_key(Path(auth.key).read_bytes(), None, unsafe_skip_rsa_key_validation=True)
    except OSError as error:
        raise _unusable(f"{error.filename} cannot be read: {error.strerror}.") from None
    except ValueError, TypeError, UnsupportedAlgorithm:
        raise _unusable(f"{auth.key} is encrypted, or is not a PEM key.") from None
    if not chain:
        raise _unusable(f"{auth.cert} is not a PEM certificate.")
    if key.public_key() != chain[0].public_key():
        raise _unusable(f"{auth.key} is not the key of {auth.cert}.")
    certificates = b"".join(certificate.public_bytes(Encoding.PEM) for certificate in chain)
    return certificates + key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def _unusable(reason: str) -> RemoteError:
    advice = "Correct `etcd.auth` in the inventory, and run the same command again."
    return RemoteError(CONTROL_NODE_LABEL, expected="a client certificate and its key", found=reason, advice=advice)
