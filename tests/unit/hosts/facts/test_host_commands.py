"""The process and machine commands, run on this machine against temporary directories."""

import base64
import getpass
import os
import socket
import subprocess
from pathlib import Path

import pytest

from requorum.hosts.facts.machine import system as machine
from requorum.hosts.launchers.facts import process
from tests.unit.local_shell import variables_of

pytestmark = pytest.mark.always

MOUNTS = Path("/proc/self/mountinfo")


def line_of(pid: int, *argv: str, **environ: str) -> str:
    """Return a process's line as `process.COMMAND` prints it."""
    words = "".join(f"{word}\0" for word in argv), "".join(f"{k}={v}\0" for k, v in environ.items())
    return f"{pid} 100 " + " ".join(base64.b64encode(one.encode()).decode() for one in words)


@pytest.mark.parametrize("flag", ["--version", "-version", "--help"])
def test_version_query_is_not_a_member(flag: str) -> None:
    """The survey runs one concurrently, and its variables are not the member's."""
    asked, member = line_of(7, "/usr/bin/etcd", flag), line_of(8, "/usr/bin/etcd", ETCD_ENABLE_V2="true")
    assert [p.pid for p in process.parse(f"{asked}\n{member}\n")] == [8]


def test_proxy_is_not_a_member() -> None:
    """If it counted as one, stopping the member next to it would never finish."""
    lines = [line_of(7, "/usr/bin/etcd", "gateway", "start"), line_of(8, "etcd", "grpc-proxy", "start")]
    assert [p.pid for p in process.parse("\n".join([*lines, line_of(9, "etcd", "--name", "gateway")]))] == [9]


def test_starting_or_exiting_process_is_listed_without_arguments() -> None:
    [ending] = process.parse("7 100  \n")
    assert (ending.pid, ending.has_arguments, ending.forced) == (7, False, False)


@pytest.mark.parametrize(
    ("group", "unit", "belongs"),
    [
        ("/system.slice/etcd.service", "etcd.service", True),
        ("/lab/machine.scope/system.slice/etcd.service/deeper", "etcd.service", True),
        ("/system.slice/handmade.service", "handmade.service", False),
        ("/user.slice/user-0.slice/session-3.scope", "session-3.scope", False),
        ("/system.slice/not-etcd.service", "not-etcd.service", False),
        ("", "", True),
    ],
)
def test_unit_is_taken_from_the_cgroup(group: str, unit: str, belongs: bool) -> None:
    [found] = process.parse(f"{line_of(8, 'etcd')} {group}\n")
    assert (found.unit, found.belongs_to("etcd.service")) == (unit, belongs)


def test_processes_are_found_by_name(tmp_path: Path) -> None:
    """The test starts a process named etcd. The machine may have others."""
    fake = tmp_path / "etcd"
    fake.symlink_to("/bin/cat")
    with subprocess.Popen([fake], stdin=subprocess.PIPE, env={"ETCD_NAME": "here"}) as running:
        result = subprocess.run(["bash", "-c", process.COMMAND], capture_output=True, check=True, text=True)
        found = {p.pid: p for p in process.parse(result.stdout)}
        assert found[running.pid].environ == {"ETCD_NAME": "here"}
        assert found[running.pid].argv == (str(fake),)
        groups = Path(f"/proc/{running.pid}/cgroup").read_text(encoding="utf-8").splitlines()
        assert found[running.pid].group in {"", *(line.split(":", 2)[2] for line in groups)}


def surveyed(
    tmp_path: Path, conf_text: str, *, backup: str = "/backup", unit: str = "", mounts: Path = MOUNTS
) -> machine.Machine:
    """Survey this machine with a fake etcd.conf and mount table. `unit` replaces the output of systemctl."""
    conf = tmp_path / "etcd.conf"
    if not conf.exists() or conf.read_text(encoding="utf-8") != conf_text:
        conf.write_text(conf_text, encoding="utf-8")
    environ = dict(os.environ)
    if unit:
        systemctl = tmp_path / "systemctl"
        systemctl.write_text(f"#!/bin/bash\necho {unit}\n", encoding="utf-8")
        systemctl.chmod(0o755)
        environ = {"PATH": f"{tmp_path}:{environ['PATH']}"}
    environ |= variables_of(conf_text, str(conf))
    script = machine.command(backup, versions=False)
    script = script.replace(str(MOUNTS), str(mounts))
    result = subprocess.run(
        ["bash", "-c", script], capture_output=True, text=True, check=False, timeout=30, env=environ
    )
    return machine.parse(f"etcd=\netcdctl=\n{result.stdout}")


@pytest.mark.parametrize(("lives", "others"), [("1 1", True), ("0 0", False), ("0 1", False), ("1 0", False)])
def test_ports_of_a_crash_looping_etcd_are_not_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, lives: str, others: bool
) -> None:
    """`lives` holds the exit codes of etcd_lives before and after the ports are read."""
    monkeypatch.setattr(
        machine,
        "IS_RUNNING",
        f"asked=({lives})\netcd_lives() {{ local n=${{turn:-0}}; turn=1; return ${{asked[n]}}; }}\n",
    )
    with socket.create_server(("127.0.0.1", 0)) as listening:
        assert (listening.getsockname()[1] in surveyed(tmp_path, "").ports) is others


@pytest.mark.parametrize(
    ("later", "is_reported"),
    [("return 0", False), ("kill $holder", False), ("SECONDS=60", True)],
    ids=["etcd starts", "the port closes", "the port stays open"],
)
def test_published_port_is_reported_only_if_it_stays_open_without_etcd(tmp_path, monkeypatch, later, is_reported):
    """`later` happens after the port was first seen open."""
    with socket.create_server(("127.0.0.1", 0)) as listening:
        port = listening.getsockname()[1]
        holder = subprocess.Popen(["cat"], stdin=subprocess.PIPE, pass_fds=[listening.fileno()])
    lives = f"holder={holder.pid}\netcd_lives() {{ [ $((++turn)) != 3 ] || {later}; return 1; }}\n"
    monkeypatch.setattr(machine, "IS_RUNNING", lives)
    monkeypatch.setenv("etcd_published", f"{port:04X}")
    with holder:
        assert (port in surveyed(tmp_path, "").ports) is is_reported


@pytest.mark.parametrize(
    ("backup", "inside"),
    [
        ("data", "data"), ("data/backup/deeper", "data"), ("link/backup", "data"), ("link", "data"), ("wal/x", "wal"),
        ("backup", ""), ("data-2", ""), ("away", ""),
    ],
)  # fmt: skip
def test_backup_directory_inside_the_data_is_detected(tmp_path: Path, backup: str, inside: str) -> None:
    """Links are resolved. `data` is itself a link, as when etcd's disk is mounted elsewhere."""
    for folder in ("disk", "wal", "elsewhere"):
        (tmp_path / folder).mkdir()
    for link, to in {"data": "disk", "link": "data", "away": "elsewhere"}.items():
        (tmp_path / link).symlink_to(to)
    real = {"data": f"{tmp_path}/disk", "wal": f"{tmp_path}/wal", "": ""}[inside]
    text = f"ETCD_DATA_DIR={tmp_path}/data\nETCD_WAL_DIR={tmp_path}/wal\n"
    assert surveyed(tmp_path, text, backup=str(tmp_path / backup)).backup_inside == real


@pytest.mark.parametrize(
    ("source", "remote"),
    [
        ("nas:/export", "nas:/export/deeper"), ("//nas/share", "//nas/share/deeper"), ("localhost:/export", ""),
        ("/dev/sda1", ""), ("overlay", ""), ("tank/backup", ""), ("/dev/disk/by-path/pci-0:0", ""),
    ],
)  # fmt: skip
def test_remote_backup_directory_is_detected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, source: str, remote: str
) -> None:
    """Links are resolved, because the same path may point to a different remote directory on each host."""
    (tmp_path / "backup").symlink_to(tmp_path / "mounted/deeper")
    (tmp_path / "mounted/deeper").mkdir(parents=True)
    df = tmp_path / "df"
    df.write_text(f"#!/bin/sh\necho Filesystem\necho {source} 9 1 8 1% {tmp_path}/mounted\n", encoding="utf-8")
    df.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    assert surveyed(tmp_path, "", backup=str(tmp_path / "backup")).backup_remote == remote


def test_data_moved_aside_by_a_recovery_is_listed(tmp_path: Path) -> None:
    """`wal` contains saved segments, which do not count as data that was moved aside."""
    data = tmp_path / "data"
    for folder in ("r1/1/member", "r1/wal", "r1/log/2.part", "r2/wal", "r1-after/1", "r3"):
        (data / f"openshift-backup-requorum-{folder}").mkdir(parents=True)
    text = f"ETCD_DATA_DIR={data}\nETCD_WAL_DIR={tmp_path}/wal\n"
    assert surveyed(tmp_path, text).data_aside == {"r1", "r1/log", "r1-after"}
    assert surveyed(tmp_path, "").data_aside == frozenset()


def test_data_directory_without_permissions_is_an_ownership_problem(tmp_path: Path) -> None:
    data = tmp_path / "data"
    data.mkdir(mode=0o000)
    unit = f"User={getpass.getuser()}; echo LoadState=loaded"
    wrong_owner = surveyed(tmp_path, f"ETCD_DATA_DIR={data}\n", unit=unit).wrong_owner
    data.chmod(0o700)
    assert wrong_owner == str(data)


def test_temporary_wal_file_is_not_an_ownership_problem(tmp_path: Path) -> None:
    """It is created by root and handed to etcd's user last. The next run recreates it."""
    (tmp_path / "data/member/wal").mkdir(parents=True)
    unit = f"User={getpass.getuser()}; echo LoadState=loaded"
    for left, foreign in (("requorum.tmp", False), ("0.wal", True)):
        (tmp_path / "data/member/wal" / left).touch(mode=0o000)
        assert bool(surveyed(tmp_path, f"ETCD_DATA_DIR={tmp_path}/data\n", unit=unit).wrong_owner) == foreign


@pytest.mark.parametrize(
    ("directory", "needed"),
    [("/var/lib", "/var/lib/requorum"), ("/var//", "/var/lib"), ("/", "/usr"), ("//", "/etc/etcd"), ("/srv", "/srv")],
)
@pytest.mark.parametrize("linked", [False, True])
def test_system_directory_as_data_directory_is_detected(
    tmp_path: Path, directory: str, needed: str, linked: bool
) -> None:
    """Its size is not measured, which could take minutes."""
    (tmp_path / "link").symlink_to(directory)
    found = surveyed(tmp_path, f"ETCD_DATA_DIR={tmp_path / 'link' if linked else directory}\n")
    assert needed in found.system_dirs_in_data
    assert (found.data_exists, found.data_used, found.system_dirs_in_wal) == (True, 0, ())


@pytest.mark.parametrize("data", ["/var/lib/etcd", "/var/lib/etcd-2/", "/srv/etcd", "{}/data", "", "/usr/local/etcd"])
def test_dedicated_data_directory_is_accepted(tmp_path: Path, data: str) -> None:
    assert surveyed(tmp_path, f"ETCD_DATA_DIR={data.format(tmp_path)}\n").system_dirs_in_data == ()


def test_separate_wal_directory_is_inspected(tmp_path: Path) -> None:
    for folder in ("a/data", "b", "c/wal"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "b/www").touch()
    text = f"ETCD_DATA_DIR={tmp_path}/a/data\nETCD_WAL_DIR={tmp_path}"
    above, own, inside = (surveyed(tmp_path, f"{text}/{at}\n") for at in ("a", "b/", "a/data/wal"))
    assert (above.system_dirs_in_wal, above.system_dirs_in_data) == ((f"{tmp_path}/a/data",), ())
    assert (own.system_dirs_in_wal, own.wal_entries) == ((), ("www",))
    assert (inside.system_dirs_in_wal, inside.wal_entries) == ((), ())
    assert surveyed(tmp_path, f"ETCD_DATA_DIR={tmp_path}/c\nETCD_WAL_DIR=/var/log\n").system_dirs_in_wal == (
        "/var/log",
    )


@pytest.mark.parametrize(("load", "foreign"), [("loaded", True), ("masked", False), ("not-found", False)])
def test_masked_unit_implies_no_data_owner(tmp_path: Path, load: str, foreign: bool) -> None:
    """Assuming root would advise taking the data away from etcd's user."""
    (tmp_path / "data").mkdir()
    found = surveyed(tmp_path, f"ETCD_DATA_DIR={tmp_path}/data\n", unit=f"User=nobody; echo LoadState={load}")
    assert bool(found.wrong_owner) == foreign


def test_etcd_data_near_an_empty_data_directory_is_found(tmp_path: Path) -> None:
    """Data that was set aside, backups, and what etcd created after an empty start do not count."""
    names = (
        "data/member.bak",
        "data/x.etcd/member",
        "data-old/member",
        "data/openshift-backup-member",
        "data/openshift-backup-member.~1~",
        "backup/1/member",
    )
    for folder in (*names, "data/member", "data/openshift-backup-requorum-1/1/member"):
        (tmp_path / folder / "snap").mkdir(parents=True)
        (tmp_path / folder / "snap/db").write_text("x", encoding="utf-8")
    text, backup = f"ETCD_DATA_DIR={tmp_path}/data/\n", str(tmp_path / "backup")
    found = [one for one in surveyed(tmp_path, text, backup=backup).nearby_data if one.startswith(str(tmp_path))]
    assert sorted(found) == sorted(f"{tmp_path}/{one}" for one in names[:3])
    (tmp_path / "data/member/wal").mkdir()
    for segment, seen in (
        ("0.wal", found),
        ("1.wal", []),
    ):  # one segment after an empty start; two once it was written to
        (tmp_path / "data/member/wal" / segment).write_text("x", encoding="utf-8")
        near = surveyed(tmp_path, text, backup=backup).nearby_data
        assert [one for one in near if one.startswith(str(tmp_path))] == seen
    moved = surveyed(tmp_path, f"{text}ETCD_WAL_DIR={tmp_path}/fast\n", backup=backup)
    assert moved.nearby_data[0] == f"{tmp_path}/data/member/wal"


def test_etcd_data_above_the_data_directory_is_found(tmp_path: Path) -> None:
    """A package update has reset `data-dir` to a directory inside the one in use."""
    for folder in ("etcd/member/snap", "etcd/default.etcd"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "etcd/member/snap/db").write_text("x", encoding="utf-8")
    assert f"{tmp_path}/etcd/member" in surveyed(tmp_path, f"ETCD_DATA_DIR={tmp_path}/etcd/default.etcd\n").nearby_data


@pytest.mark.parametrize("code", [0, 1, 124])
def test_timed_out_search_is_reported_with_partial_results(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, code: int
) -> None:
    """Exit code 1 means that a directory vanished during the search."""
    kept = tmp_path / "data/member.bak/snap/db"
    kept.parent.mkdir(parents=True)
    kept.write_text("x", encoding="utf-8")
    (tmp_path / "timeout").write_text(f'#!/bin/sh\nshift; "$@"; exit {code}\n', encoding="utf-8")
    (tmp_path / "timeout").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    found = surveyed(tmp_path, f"ETCD_DATA_DIR={tmp_path}/data\n")
    assert f"{tmp_path}/data/member.bak" in found.nearby_data
    assert found.nearby_search_timed_out == (code == 124)


@pytest.mark.parametrize("linked", [False, True])
def test_separate_wal_is_not_nearby_data(tmp_path: Path, linked: bool) -> None:
    """This holds whether etcd.conf names it or a link leads to it."""
    for folder in ("data/member/snap", "fast/wal"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "fast/wal/0.wal").write_text("x", encoding="utf-8")
    text = f"ETCD_DATA_DIR={tmp_path}/data\n"
    if linked:
        (tmp_path / "data/member/wal").symlink_to(tmp_path / "fast/wal")
    else:
        text += f"ETCD_WAL_DIR={tmp_path}/fast/wal/\n"
    found = surveyed(tmp_path, text)
    assert (found.data_has_wal, [one for one in found.nearby_data if one.startswith(str(tmp_path))]) == (True, [])


@pytest.mark.parametrize(
    ("link", "to", "led"),
    [
        ("data", "gone", True), ("data/member", "gone", True), ("data/member/wal", "gone", True),
        ("data/member/wal", "empty", True), ("data/member/wal", "log", False), ("data/member", "empty", False),
    ],
)  # fmt: skip
def test_dangling_link_is_detected(tmp_path: Path, link: str, to: str, led: bool) -> None:
    for folder in ("empty", "log", "data/member/snap"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "log/0.wal").touch()
    (tmp_path / "data/member/snap/db").write_text("x", encoding="utf-8")
    if (tmp_path / link).exists():
        (tmp_path / link).rename(tmp_path / "before")
    (tmp_path / link).symlink_to(tmp_path / to)
    found = surveyed(tmp_path, f"ETCD_DATA_DIR={tmp_path}/data\n")
    assert found.dangling_link == (f"{tmp_path / link} -> {tmp_path / to}" if led else "")
    assert bool(found.data_hidden) == led
    assert found.inaccessible is None
    assert (f"{tmp_path / link}" in found.unwritable) == (link == "data"), "a link inside it is moved aside first"


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can make a link somebody else's")
def test_owner_of_a_link_does_not_matter(tmp_path: Path) -> None:
    """Only the owner of its target does: root may own a link to etcd's WAL."""
    (tmp_path / "data/member").mkdir(parents=True)
    (tmp_path / "log").mkdir()
    (tmp_path / "data/member/wal").symlink_to(tmp_path / "log")
    os.chown(tmp_path / "data/member/wal", 65534, -1, follow_symlinks=False)
    text, unit = f"ETCD_DATA_DIR={tmp_path}/data\n", f"User={getpass.getuser()}; echo LoadState=loaded"
    assert surveyed(tmp_path, text, unit=unit).wrong_owner == ""
    (tmp_path / "log/0.wal").touch(mode=0o000)
    assert surveyed(tmp_path, text, unit=unit).wrong_owner == f"{tmp_path}/data/member/wal/0.wal"


@pytest.mark.parametrize("linked", [False, True])
def test_mounts_inside_the_data_are_listed(tmp_path: Path, linked: bool) -> None:
    """The data directory itself, data set aside, and the target of a linked WAL directory do not count."""
    data, log = tmp_path / "a disk", tmp_path / "log"
    data.mkdir()
    (tmp_path / "data").symlink_to(data)
    if linked:
        log.symlink_to(tmp_path / "fast")
    ours = [data / "member", data / "member/wal", *([] if linked else [log])]
    others = [
        tmp_path,
        data,
        data / "openshift-backup-requorum-1/1/member/wal",
        tmp_path / "a disk-2",
        tmp_path / "fast",
    ]
    mounts = tmp_path / "mountinfo"
    lines = [
        f"36 35 98:0 / {str(at).replace(' ', chr(92) + '040')} rw - ext4 /dev/sda rw\n"
        for at in (*others, *ours, ours[0])
    ]
    mounts.write_text("".join(lines), encoding="utf-8")
    text = f"ETCD_DATA_DIR={tmp_path}/data\nETCD_WAL_DIR={log}\n"
    expected = tuple(
        str(at).replace(str(data), f"{tmp_path}/data") for at in ours
    )  # under the path that etcd.conf uses
    assert surveyed(tmp_path, text, mounts=mounts).mounted_within == expected


def test_immutable_etcd_conf_is_unwritable(tmp_path: Path) -> None:
    conf = tmp_path / "etcd.conf"
    assert str(conf) not in surveyed(tmp_path, "").unwritable
    if subprocess.run(["chattr", "+i", conf], capture_output=True, check=False).returncode != 0:
        pytest.skip("no file can be made immutable here")
    try:
        assert str(conf) in surveyed(tmp_path, "").unwritable
    finally:
        subprocess.run(["chattr", "-i", conf], check=True)


def test_master_is_recognized_by_its_configuration(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(machine, "MASTER_CONFIG", str(tmp_path / "master-config.yaml"))
    assert not surveyed(tmp_path, "").is_master
    (tmp_path / "master-config.yaml").touch()
    assert surveyed(tmp_path, "").is_master
