"""Find the TLS settings that name the wrong file.

Invariant: another file is advised only if it fits the files that stay: a key belongs to the certificate, and a CA has
signed it. While a setting is wrong, no certificate of that host is replaced or called damaged.
"""

from collections.abc import Iterable
from dataclasses import replace
from difflib import SequenceMatcher
from pathlib import PurePosixPath

from requorum.common.problems import Problem
from requorum.etcd.config.model import host_path
from requorum.etcd.tls.certificates import PAIRS, CertificateFile, trusted_by
from requorum.etcd.tls.chains import is_authority, is_root
from requorum.etcd.tls.pem import certificates_of, has_public_key
from requorum.hosts.diagnosis.advice import advise_edit
from requorum.hosts.diagnosis.preflight.certificate_files import begun_kinds, paths_of
from requorum.hosts.facts.host import HostFacts

Corrections = dict[str, str]
"""The right file for each wrong setting; empty if none was found."""


def check_file_settings(host: HostFacts) -> list[Problem]:
    """Return one problem for all the settings of a host that name the wrong file."""
    host = _without_unmounted_files(host)
    corrections: Corrections = {}
    for kind, pair in PAIRS.items():
        # An interrupted run may have installed a key without its certificate.
        if pair.urls_in(host.conf) and kind not in begun_kinds(host):
            corrections |= _correct_pair(host, kind) or _correct_bundle(host, kind)
    if not corrections:
        return []
    wrong = [file for file in host.certificates.files if file.setting in corrections]
    summary = " ".join(f"{host.conf.spell(file.setting)} names {file.path}, {_describe(host, file)}." for file in wrong)
    return [Problem("certificate-setting-wrong", host.name, summary, _advise(host, corrections))]


def _path_in_container(host: HostFacts, path: str) -> str:
    """Return the path under which etcd sees a file of the host; empty if its container has no such mount."""
    volumes = host.conf.launch.volumes if host.conf.launch else ()
    return host_path(path, [(target, source) for source, target in volumes]) if volumes else path


def _without_unmounted_files(host: HostFacts) -> HostFacts:
    """Leave out the nearby files that no setting can name, such as those in a renamed copy of a mounted directory."""
    files = host.certificates
    certificates = tuple(file for file in files.nearby_certificates if _path_in_container(host, file.path))
    keys = tuple(file for file in files.nearby_keys if _path_in_container(host, file.path))
    return replace(host, certificates=replace(files, nearby_certificates=certificates, nearby_keys=keys))


def _correct_pair(host: HostFacts, kind: str) -> Corrections:
    files = host.certificates
    cert = files.file(PAIRS[kind].cert)
    key = files.file(PAIRS[kind].key)
    if cert is None or key is None:
        return {}
    if any(file.there and not file.readable for file in (cert, key)):
        return {}  # The permissions are the first thing to correct.
    if _belong_together(cert, key):
        return {}
    for other_key in _closest_first(files.nearby_keys, key):
        if _belong_together(cert, other_key) and not is_authority(certificates_of(cert.pem)[0]):
            return {key.setting: other_key.path}
    # The certificate of the other port often fits too, but is no substitute for one that is lost.
    in_use = [paths_of(host, other).certificate for other in PAIRS]
    unused = [file for file in _closest_first(files.nearby_certificates, cert) if file.path not in in_use]
    for other_cert in unused:
        if _belong_together(other_cert, key):
            return {cert.setting: other_cert.path}
    for other_cert in unused:
        for other_key in files.nearby_keys:
            is_swapped = (other_cert.path, other_key.path) == (key.path, cert.path)
            is_misplaced = _is_meant(other_cert, cert) and _is_meant(other_key, key)
            if (is_swapped or is_misplaced) and _belong_together(other_cert, other_key):
                return {cert.setting: other_cert.path, key.setting: other_key.path}
    return {file.setting: "" for file in (cert, key) if _has_other_type(host, file)}


def _correct_bundle(host: HostFacts, kind: str) -> Corrections:
    files = host.certificates
    bundle = files.file(PAIRS[kind].ca)
    chain = files.certificates_in(PAIRS[kind].cert)
    if bundle is None or not chain:
        return {}
    if bundle.there and not bundle.readable:
        return {}  # A file that could not be read may be the right one.
    trusted = certificates_of(bundle.pem)
    if any(map(is_authority, trusted)) or trusted_by(chain, trusted):
        return {}  # Trusting another CA may be intended.
    if any(map(is_root, trusted)):
        return {}  # A peer's or a client's self-signed certificate needs no CA.
    for other in _closest_first(files.nearby_certificates, bundle):
        authorities = certificates_of(other.pem)
        if all(map(is_authority, authorities)) and trusted_by(chain, authorities):
            return {bundle.setting: other.path}
    # A bundle can list the members' own certificates instead of their CA.
    return {bundle.setting: ""} if len(trusted) == 1 and trusted != chain else {}


def _closest_first(files: Iterable[CertificateFile], named: CertificateFile) -> list[CertificateFile]:
    """Sort by path, because an older copy of the right file may be in another directory."""
    return sorted(files, key=lambda file: -SequenceMatcher(None, file.path, named.path).ratio())


def _belong_together(cert: CertificateFile, key: CertificateFile) -> bool:
    chain = certificates_of(cert.pem)
    return bool(chain) and has_public_key(chain[0], key.pem)


def _is_meant(existing: CertificateFile, named: CertificateFile) -> bool:
    """Return whether a missing file differs from one that exists only in its directory or its extension."""
    return not named.there and PurePosixPath(existing.path).stem == PurePosixPath(named.path).stem


def _has_other_type(host: HostFacts, file: CertificateFile) -> bool:
    """Return whether a key's setting names a file with only certificates, or another setting one with only a key."""
    is_key = any(other.path == file.path for other in host.certificates.nearby_keys)
    is_certificate = any(other.path == file.path for other in host.certificates.nearby_certificates)
    if file.setting.endswith("key-file"):
        return is_certificate and not is_key
    return is_key and not is_certificate


def _describe(host: HostFacts, file: CertificateFile) -> str:
    is_for_key = file.setting.endswith("key-file")
    if not file.there:
        return "which does not exist"
    if _has_other_type(host, file):
        return "which is a certificate, not a key" if is_for_key else "which is a key, not a certificate"
    if is_for_key:
        return "which is not the key of its certificate"
    if file.setting.endswith("ca-file"):
        return "which has no CA"
    return "which is not the certificate of its key"


def _advise(host: HostFacts, corrections: Corrections) -> str:
    edit = {setting: _path_in_container(host, path) if path else "FILE" for setting, path in corrections.items()}
    advice = advise_edit(host, edit)
    if all(corrections.values()):
        return advice
    return f"No file nearby fits, so find the right FILE. If it is lost, name a path that does not exist yet. {advice}"
