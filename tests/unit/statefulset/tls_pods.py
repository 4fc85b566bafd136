"""Pods with certificates."""

from datetime import UTC, datetime, timedelta

from requorum.statefulset.access.pod_files import survey_certificates
from requorum.statefulset.access.surveyor import Surveyor
from tests.unit.made_certificates import certificate
from tests.unit.statefulset.builders import ARGUMENTS, serving, survey, workload

NOW = datetime.now(UTC)


def with_tls(directory, days=99, ca_days=99):
    """Return a StatefulSet whose certificates expire in some days."""
    begins = NOW - timedelta(days=10)
    key = b"-----BEGIN PRIVATE KEY-----\nsecret\n-----END PRIVATE KEY-----\n"
    (directory / "tls.crt").write_bytes(certificate("leaf", begins=begins, days=10 + days) + key)
    (directory / "ca.crt").write_bytes(certificate("ca", begins=begins, days=10 + ca_days).strip())
    files = [f"--cert-file={directory}/tls.crt", f"--trusted-ca-file={directory}/ca.crt"]
    return workload(args=[*ARGUMENTS, "--listen-client-urls=https://0.0.0.0:2379", *files])


def surveyed_certificates(shell, statefulset):
    return survey_certificates(Surveyor(shell.kubectl, None), survey(serving(0, statefulset), of=statefulset))
