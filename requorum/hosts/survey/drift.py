"""Read what has changed since a member last served, and the data that it has stopped using."""

import tarfile
from collections.abc import Callable, Collection
from concurrent.futures import wait
from contextlib import suppress
from pathlib import PurePosixPath

from requorum.common.threads import start_daemon
from requorum.etcd.config.model import ConfigError, EtcdConfig
from requorum.hosts.changes.backup import OTHER_FILES
from requorum.hosts.diagnosis.drift import has_wal_behind_database
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.state import last_start
from requorum.hosts.facts.state.drift import Drift, SavedSettings, find_drift, list_changed_files
from requorum.hosts.facts.state.last_start import LastStart
from requorum.hosts.operations.backup import CONFIGURATION
from requorum.hosts.survey.answers import read_if_possible
from requorum.offline.backups.format import Backup, config_archive
from requorum.remote import Remote
from requorum.run.backup_ahead import SECONDS

_LARGEST_FILE = 1 << 20


def read_last_start(remote: Remote, facts: HostFacts) -> LastStart:
    conf = facts.conf
    unit = facts.unit
    paths = {*conf.texts, *conf.referenced_files}
    if not unit.runtime.manifest:  # The unit of a static pod is the kubelet's.
        paths |= {unit.fragment, *unit.drop_ins}
    paths -= {"", unit.runtime.fence}
    return last_start.parse(read_if_possible(remote, last_start.command(sorted(paths)), 15))


def read_drift(facts: HostFacts, start: LastStart, list_backups: Callable[[], Collection[Backup]]) -> Drift:
    """Return what has changed. A backup is opened only if a file with settings may have changed since it was taken."""
    conf = facts.conf
    if start.with_other_wal and has_wal_behind_database(facts):
        # etcd has since begun a new WAL beside its old database, and only seemed to serve.
        start = start.with_other_wal
    changed = {file.path for file in list_changed_files(start)} if start.at else start.changed_at.keys()
    edited_at = max((start.changed_at[path] for path in conf.texts if path in changed), default=0)
    saved = None
    if edited_at and conf.source.is_editable:
        backup = _choose_backup(facts, list_backups())
        if backup and backup.manifest.taken_at.timestamp() < edited_at:
            saved = _read_in_time(backup, facts)
    names = {*conf.settings, *start.logged.flags}
    version = "" if facts.version_unconfirmed else facts.machine.etcd_version
    return find_drift(start, conf, version, filter(facts.has_flag, names), saved)


def _choose_backup(facts: HostFacts, newest_first: Collection[Backup]) -> Backup | None:
    """Return the newest backup that has this member's configuration, unless that takes a private key."""
    for backup in newest_first:
        manifest = backup.manifest
        if config_archive(facts.name) in manifest.contents and not backup.is_in_future:
            return None if manifest.is_encrypted else backup
    return None


def _read_in_time(backup: Backup, facts: HostFacts) -> SavedSettings | None:
    """Return the saved settings; None if they cannot be read at once. No diagnosis needs them."""
    reading = start_daemon(lambda: read_saved_settings(backup, facts.name, facts.conf), name="requorum-saved-settings")
    if wait([reading], SECONDS).done:
        with suppress(OSError, EOFError, tarfile.TarError, ConfigError):
            return SavedSettings(reading.result(), backup.manifest.taken_at)
    return None


def read_saved_settings(backup: Backup, host: str, conf: EtcdConfig) -> EtcdConfig:
    """Return a member's settings with the backup's version of each file that the backup has."""
    path_by_entry = {}
    for path in map(PurePosixPath, conf.texts):
        if path.is_relative_to(CONFIGURATION):
            path_by_entry[path.relative_to(CONFIGURATION)] = str(path)
        path_by_entry[PurePosixPath(f"{OTHER_FILES}{path}")] = str(path)
    texts = dict(conf.texts)
    with backup.folder.open(config_archive(host)) as stream, tarfile.open(fileobj=stream, mode="r|gz") as archive:
        for entry in archive:
            saved_path = path_by_entry.get(PurePosixPath(entry.name))
            content = archive.extractfile(entry) if saved_path and entry.isfile() else None
            if saved_path and content and entry.size <= _LARGEST_FILE:
                texts[saved_path] = content.read().decode("utf-8", "surrogateescape")
    return conf.source.parse(texts)
