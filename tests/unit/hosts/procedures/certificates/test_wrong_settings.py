"""A setting that names the wrong file is corrected, and no certificate is replaced for it."""

from dataclasses import replace
from datetime import timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from requorum.common.shell import assign, shell_script
from requorum.etcd.config.model import Launch
from requorum.hosts.diagnosis.preflight.certificate_settings import check_file_settings
from requorum.hosts.facts.pki import certificates
from requorum.hosts.facts.shell import WITHOUT_KEYS
from tests.unit.builders import conf, healthy, stopped
from tests.unit.hosts.procedures.certificates.tls_runs import codes, run_for, valid
from tests.unit.hosts.procedures.certificates.tls_runs import use_tls as use_tls
from tests.unit.local_shell import LocalShell
from tests.unit.made_certificates import CA, CONF, KEYS, NOW, OTHER

RIGHT = {"CERT": "node.pem", "KEY": "node-key.pem", "TRUSTED_CA": "ca.pem"}


def self_signed_without_ca():
    subject = x509.Name.from_rfc4514_string("CN=peer")
    builder = x509.CertificateBuilder(subject, subject, KEYS["other"].public_key(), 7, NOW, NOW + timedelta(days=9))
    builder = builder.add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
    return builder.sign(KEYS["other"], SHA256()).public_bytes(Encoding.PEM)


def read_files(directory, wrong):
    """Return what the survey's script reads if the peer port has these settings."""
    directory = directory / "pki"
    directory.mkdir()
    contents = {"node.pem": valid(0), "ca.pem": CA, "another-ca.pem": OTHER, "password.key": b"secret"}
    contents["self-signed.pem"] = self_signed_without_ca()
    for file, key in (("node-key.pem", "leaf"), ("old.key", "other")):
        contents[file] = KEYS[key].private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    for file, content in contents.items():
        (directory / file).write_bytes(content)
    paths = {f"ETCD_PEER_{key}_FILE": str((directory / file).resolve()) for key, file in (RIGHT | wrong).items()}
    variables = assign(**{variable.lower(): path for variable, path in paths.items()})
    functions = WITHOUT_KEYS + shell_script("hosts/facts/pki/certificates.sh")
    script = f"show_unit() {{ :; }}\n{variables}\n{functions}print_tls_files {' '.join(paths)}"
    return certificates.parse(LocalShell().run(script, seconds=60).stdout)


@pytest.mark.parametrize(
    ("wrong", "finding"),
    [
        ({"KEY": "node.pem"}, "which is a certificate, not a key"),
        ({"CERT": "node-key.pem"}, "which is a key, not a certificate"),
        ({"CERT": "node-key.pem", "KEY": "node.pem"}, "which is a key, not a certificate"),
        ({"KEY": "old.key"}, "which is not the key of its certificate"),
        ({"KEY": "node.key"}, "which does not exist"),
        ({"CERT": "../pik/node.pem", "KEY": "../pik/node-key.pem"}, "which does not exist"),
        ({"TRUSTED_CA": "node.pem"}, "which has no CA"),
        ({"TRUSTED_CA": "ca.crt"}, "which does not exist"),
    ],
)
def test_the_right_file_is_advised(tmp_path, wrong, finding):
    files = read_files(tmp_path, wrong)
    [problem] = check_file_settings(replace(stopped(0), conf=conf(0, **CONF), certificates=files))
    assert finding in problem.summary
    assert problem.remedy.count("set `") == len(wrong)
    for key in wrong:
        assert f"set `ETCD_PEER_{key}_FILE={tmp_path}/pki/{RIGHT[key]}`" in problem.remedy
    assert not any(
        b"secret" in file.pem or b"PRIVATE" in file.pem for file in (*files.nearby_certificates, *files.nearby_keys)
    )


@pytest.mark.parametrize(
    "wrong",
    [
        {},
        {"CERT": "new.pem", "KEY": "new-key.pem"},
        {"TRUSTED_CA": "another-ca.pem"},
        {"TRUSTED_CA": "self-signed.pem"},
    ],
)
def test_a_setting_is_not_blamed_without_evidence(tmp_path, wrong):
    assert (
        check_file_settings(replace(stopped(0), conf=conf(0, **CONF), certificates=read_files(tmp_path, wrong))) == []
    )


@pytest.mark.parametrize(("mounted", "is_advised"), [("pki", True), ("pik", False)])
def test_only_a_file_that_the_container_sees_is_advised(tmp_path, mounted, is_advised):
    files = read_files(tmp_path, {"CERT": "../pik/node.pem", "KEY": "../pik/node-key.pem"})
    settings = conf(0, **CONF)
    launch = Launch("etcd", volumes=((f"{tmp_path}/{mounted}", "/certs"),))
    problems = check_file_settings(replace(stopped(0), conf=replace(settings, launch=launch), certificates=files))
    assert ["=/certs/node.pem`" in problem.remedy for problem in problems] == [True] * is_advised


def test_no_certificate_is_replaced_for_a_wrong_setting(tmp_path):
    run = run_for(stopped(0), healthy(1), healthy(2), faulty={0: read_files(tmp_path, {"KEY": "node.pem"})})
    assert codes(run) == {"certificate-setting-wrong"}
    assert "certificates" not in [work.name for work in run.current_diagnosis.repairs]
