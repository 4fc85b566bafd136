"""The settings of a real etcd are observed while it runs, and after it has stopped."""

import shutil
import socket
import subprocess
from contextlib import contextmanager

import pytest

from requorum.etcd.versions import capabilities
from requorum.hosts.launchers.facts.discovery_errors import DiscoveryError
from tests.real_etcd.tail_cluster import until
from tests.unit.hosts.survey.discovery.observing import as_flags, look


@pytest.fixture
def members(etcds, tmp_path_factory):
    """The program, a directory and the settings of a member of each supported version."""
    found = []
    for etcd in etcds:
        if capabilities(etcd.version).has_learners:
            folder = tmp_path_factory.mktemp("observed")
            with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
                peer, client = (f"http://127.0.0.1:{server.getsockname()[1]}" for server in (first, second))
            settings = {"name": "m1", "data-dir": f"{folder}/data"}
            settings |= dict.fromkeys(("listen-peer-urls", "initial-advertise-peer-urls"), peer)
            settings |= dict.fromkeys(("listen-client-urls", "advertise-client-urls"), client)
            found.append((f"{etcd.folder}/etcd", folder, settings))
    assert found
    return found


@contextmanager
def running(folder, *words):
    log = folder / "etcd.log"
    with log.open("w") as output, subprocess.Popen(words, cwd=folder, stderr=output) as process:
        try:
            until("etcd serves", lambda: "strongly discouraged" in log.read_text())
            yield process.pid
        finally:
            process.terminate()


def values_of(source, names):
    return {name: source.settings[name].value for name in names}


def test_each_source_shows_the_same_member(members):
    for program, folder, settings in members:
        cluster = f"--initial-cluster=m1={settings['listen-peer-urls']}"
        with running(folder, program, *as_flags(settings).split(), cluster, "--initial-cluster-token=hush") as pid:
            live = look(pid=pid)
            with pytest.raises(DiscoveryError) as refusal:
                look(f"etcd --data-dir {folder}/other", pid=pid)
        assert refusal.value.problem.code == "settings-overridden"
        assert values_of(live, settings) == settings
        assert (live.launch.executable, live.user, live.directory) == (program, "root", str(folder))
        assert live.launcher.log_files == (f"{folder}/etcd.log",)
        assert "hush" not in live.record()

        logged = look(log=folder / "etcd.log", given={"program": program})
        assert values_of(logged, settings) == settings
        assert look(record=live.record()).record() == live.record()

        (folder / "etcd.log").unlink()
        # The database of a new member may lack its client URLs.
        given = {name: settings[name] for name in settings.keys() - {"name", "initial-advertise-peer-urls"}}
        assert values_of(look(given={**given, "program": program, "force-new-cluster": ""}), settings) == settings

        shutil.rmtree(folder / "data")
        assert look(record=live.record()).record() == live.record()


def test_a_forced_start_shows_until_the_definition_has_lost_the_flag(members):
    for program, folder, settings in members:
        line = f"{program} {as_flags(settings)} --initial-cluster=m1={settings['listen-peer-urls']}"
        with running(folder, *line.split(), "--force-new-cluster") as pid:
            assert "force-new-cluster" in look(line, pid=pid).settings
        assert "force-new-cluster" in look(log=folder / "etcd.log", given={"program": program}).settings
        assert "force-new-cluster" not in look(line, log=folder / "etcd.log").settings


def test_the_present_content_of_a_yaml_file_counts(members):
    for program, folder, settings in members:
        config = folder / "etcd.yml"
        text = "".join(f"{name}: {value}\n" for name, value in settings.items())
        config.write_text(text)
        with running(folder, program, "--name=ignored", f"--config-file={config}") as pid:
            live = look(pid=pid)
            config.unlink()
            with pytest.raises(DiscoveryError, match="now missing"):
                look(pid=pid)
        assert values_of(live, settings) == settings
        assert live.launcher.files == (str(config),)

        config.write_text(f"{text}quota-backend-bytes: 9000000\n")
        logged = look(log=folder / "etcd.log", given={"program": program})
        (folder / "etcd.log").unlink()
        for source in (logged, look(record=live.record())):
            assert source.parse({}).locate("quota-backend-bytes") == f"quota-backend-bytes in {config}"
