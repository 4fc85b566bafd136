"""The figures by which clusters are compared: spare members, database size, certificate lifetime and backup age."""

import time
from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace

from requorum.audit.journal.records import PerformanceMeasured
from requorum.etcd.tls.certificates import Certificates
from requorum.etcd.tls.pem import certificates_of
from requorum.inventory import Inventory
from requorum.offline.backups.catalog import backups_location, open_backups
from requorum.run.diagnosis import Diagnosis
from requorum.run.performance.findings import Performance


@dataclass(frozen=True, slots=True)
class ClusterStatus:
    """The state of one cluster. None means that a figure is unknown."""

    verdict: str = ""
    tolerated_failures: int | None = None
    """How many more voters may fail before quorum is lost. A voter that was not seen to be healthy counts as failed."""
    database_bytes: int | None = None
    """The size on the member that is closest to its quota."""
    quota_bytes: int | None = None
    """That member's quota; None if the limit is disabled."""
    certificate_seconds: float | None = None
    """The time until the first certificate expires, by its host's clock. It is negative after that."""
    backup_seconds: float | None = None
    """The age of the newest backup."""
    certificate_expires_at: int | None = None
    """When the first certificate expires, in seconds since the epoch."""
    backup_taken_at: int | None = None
    """When the newest backup was taken, in seconds since the epoch."""
    performance: PerformanceMeasured | None = None

    def with_performance(self, performance: Performance) -> ClusterStatus:
        tolerated = self.tolerated_failures
        if tolerated:
            tolerated = max(0, tolerated - len(performance.too_slow))
        return replace(self, tolerated_failures=tolerated, performance=performance.as_record())


def status_without_members(inventory: Inventory, diagnosis: Diagnosis) -> ClusterStatus:
    """Return the verdict and the age of the newest backup. A deployment adds the figures of its members."""
    taken_at = _backup_time(inventory)
    age = None if taken_at is None else time.time() - taken_at
    return ClusterStatus(verdict=diagnosis.verdict.value, backup_seconds=age, backup_taken_at=taken_at)


def list_expiries(certificates: Certificates, now: float, clients: Collection[bytes] = ()) -> Iterator[int]:
    """Yield when each certificate file expires. Expired CAs in a bundle count only if it has no valid one."""
    files = [(f.pem, f.setting.endswith("ca-file")) for f in certificates.files if "key-file" not in f.setting]
    files += [(pem, False) for pem in clients]
    for pem, is_bundle in files:
        ends = [int(certificate.not_valid_after_utc.timestamp()) for certificate in certificates_of(pem)]
        if ends:  # The checks report a file that is missing or not PEM.
            valid = [end for end in ends if end > now]
            yield min(valid, default=max(ends)) if is_bundle else min(ends)


def _backup_time(inventory: Inventory) -> int | None:
    """Return the time of the newest backup that has no doubt, and whose date can be true."""
    try:
        store = open_backups(backups_location(inventory.backup.to), inventory.cluster, quick=True)
        backups = store.backups(limit=1)
        if backups and backups[-1].manifest.doubt:
            backups = store.backups()
    except OSError:
        return None
    for backup in backups:
        if not backup.is_in_future and not backup.manifest.doubt:
            return int(backup.manifest.taken_at.timestamp())
    return None
