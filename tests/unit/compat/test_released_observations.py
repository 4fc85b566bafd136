"""Today's code reads what a release has left on a host with the data-only runtime."""

import json
import subprocess
import sys
from typing import Any

import pytest

from requorum.api import paths
from requorum.etcd.storage.data_dir import FENCE_NAME
from requorum.hosts.launchers.facts import observed
from requorum.offline.scripts.notes import DELETION_NOTE
from tests.releases import RELEASES, SEVENTH, check_out
from tests.unit.compat.stored_values import assert_keeps

# The release runs this. No field has its default, so a field that is no longer read makes a difference.
WRITER = """
import json, os
try:
    from requorum.hosts.launchers.facts import observed
    from requorum.etcd.storage.data_dir import FENCE_NAME
except ImportError:  # before 0.8.0
    from requorum.etcd.config import observed
    from requorum.etcd.config.observed import FENCE_NAME
from requorum.etcd.config.model import Launch, Port, Setting

assert observed.__file__.startswith(os.getcwd())
launch = Launch(
    "/bin/etcd", frozenset({"data-dir"}), "notify", "etcd:3.5", "etcd", (("/srv/etcd", "/data"),), ("/etc/etcd.env",),
    "/etc/etcd.yaml", ("name",), (("key", "/etc/key"),), (Port("192.0.2.1", 12379, 2379),), (("peer", "192.0.2.2"),), True,
)
settings = {"data-dir": Setting("/data", "/etc/etcd.yaml", 3, "--data-dir")}
records = []
for kind in ("container", "unit", "supervisord", "commands"):
    launcher = observed.Launcher(
        kind, "its name", "start it", "stop it", "docker.service", "docker", "always", True, ("/var/log/etcd.log",),
        ("/opt/start.sh",), reuses_container=True,
    )
    source = observed.ObservedSource(launcher, launch, settings, "etcd", "/opt", "the log", False, ("wal-dir",))
    records.append(source.record())
print(json.dumps({"records": records, "path": observed.RECORD, "fence": FENCE_NAME}))
"""


@pytest.fixture(scope="module", params=RELEASES[RELEASES.index(SEVENTH) :])
def stored(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> dict[str, Any]:
    checkout = check_out(request.param, tmp_path_factory.mktemp("released"), "requorum")
    return json.loads(subprocess.check_output([sys.executable, "-c", WRITER], cwd=checkout))


def test_the_observed_settings_are_read_whole(stored: dict[str, Any]) -> None:
    assert len(stored["records"]) == 4
    for text in stored["records"]:
        source = observed.parse_record(text)
        assert source is not None
        assert_keeps(json.loads(source.record()), json.loads(text))


def test_the_record_and_the_fence_are_where_the_release_put_them(stored: dict[str, Any]) -> None:
    assert (stored["path"], stored["fence"]) == (observed.RECORD, FENCE_NAME)


def test_the_guard_and_the_note_about_a_deletion_are_where_release_0_7_0_put_them() -> None:
    assert (paths.GUARD, DELETION_NOTE) == ("/run/requorum-guard", "/var/lib/requorum/launcher-deletes-data")
