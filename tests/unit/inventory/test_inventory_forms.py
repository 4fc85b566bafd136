"""An unambiguous form gives the same inventory as the clean one. Any other gets an error with the right hint."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.inventory import Inventory, InventoryError, InventoryProblem, load

BASE = "cluster: prod\netcd:\n  hosts: {e0: {}, e1: {}}\n"
SECTIONS = {"etcd": "cluster: prod\netcd:\n", "masters": BASE + "masters:\n", "nodes": BASE + "nodes:\n"}
HOSTS = "cluster: prod\netcd:\n  hosts:\n"


@pytest.fixture(autouse=True)
def _own_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def read(content: str | bytes) -> Inventory:
    Path("prod.yaml").write_bytes(content.encode() if isinstance(content, str) else content)
    return replace(load(Path("prod.yaml")), sha256="")


def problems(content: str | bytes) -> tuple[InventoryProblem, ...]:
    with pytest.raises(InventoryError) as caught:
        read(content)
    return caught.value.problems


def hosts_of(section: str, text: str) -> list[tuple[str, str]]:
    declared = getattr(read(SECTIONS[section] + text), section)
    return [(host.name, host.address) for host in (declared.hosts if section == "etcd" else declared)]


@pytest.mark.parametrize("section", SECTIONS)
@pytest.mark.parametrize(
    "text",
    [
        "  hosts: [h0, h1]",
        "  hosts:\n  - h0\n  - h1",
        "  hosts:\n    h0:\n    h1: ~",
        "  hosts:\n  - h0:\n  - name: h1",
        "  hosts:\n  - address: h0\n  - Host: h1",
        "  hosts:\n    h[0:1]: {}",
        "  hosts: ['h[0:1]']",
        "  hosts: h[0:1]",
        "  hosts: h0, h1",
        "  HOSTS: {h0, h1}",
        "  - h0\n  - h1",
    ],
)
def test_hosts_reached_by_name(section: str, text: str) -> None:
    assert hosts_of(section, text) == [("h0", "h0"), ("h1", "h1")]


@pytest.mark.parametrize("section", SECTIONS)
@pytest.mark.parametrize(
    "text",
    [
        "    h0: 192.0.2.1\n    17: 2001:db8::1",
        "  - h0: 192.0.2.1\n  - 17: {address: '2001:db8::1'}",
        "  - {name: h0, address: 192.0.2.1}\n  - address: 2001:db8::1\n    name: 17",
        "    h0: {ansible_host: 192.0.2.1}\n    '17': {Address: ' 2001:db8::1 ', x-rack: 4}",
    ],
)
def test_hosts_with_addresses(section: str, text: str) -> None:
    assert hosts_of(section, "  hosts:\n" + text) == [("h0", "192.0.2.1"), ("17", "2001:db8::1")]


@pytest.mark.parametrize(
    ("typed", "clean"),
    [
        ("ssh: {port: '2222', sudo: 'True'}", "ssh: {port: 2222, sudo: true}"),
        ("SSH: {User: 1000, sudo: Y}", "ssh: {user: '1000', sudo: true}"),
        ("ssh:\t{user:\tops}\n\t# a comment\n\t", "ssh: {user: ops}"),
        ("ssh:\n\xa0\xa0user:\xa0ops", "ssh: {user: ops}"),
        ("confirm: 'no'\nbackup: {fetch: 0}", "confirm: false\nbackup: {fetch: false}"),
        ("backup: {fetch: Before}", "backup: {fetch: before}"),
        ("  Keep-Tail: 'OFF'\n  runtime: Static_Pod", "  keep_tail: false\n  runtime: static-pod"),
        ("  survivor: AUTO", ""),
        ("  survivor: E0\n  rejoin: E1", "  survivor: e0\n  rejoin: [e1]"),
        ("  rejoin: e[0:1]", "  rejoin: [e0, e1]"),
        ("  rejoin: e0, e1", "  rejoin: [e0, e1]"),
        ("ssh:\nbackup:\nmasters:\nnodes:\n  hosts:\nsteps:", ""),
        ("masters: {hosts: []}\nnodes: {}\nssh: []", ""),
        ("masters: [E0]", "masters: {hosts: {e0: {}}}"),
        ("x-login: &login {User: ops, port: 1}\nssh: {<<: *login, PORT: 2}", "ssh: {user: ops, port: 2}"),
        ("---\n# the end\n...\n---", ""),
    ],
)
def test_a_typed_form_equals_the_clean_one(typed: str, clean: str) -> None:
    assert read(BASE + typed + "\n") == read(BASE + clean + "\n")


@pytest.mark.parametrize("name", ["311", "3.10", "010", "2024-05-01", "no"])
def test_a_name_is_read_as_it_is_written(name: str) -> None:
    inventory = read(f"cluster: {name}\netcd: {{hosts: {{on: 192.0.2.1}}}}")
    assert (inventory.cluster, inventory.host_names) == (name, ("on",))


@pytest.mark.parametrize("ending", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("codec", ["utf-8-sig", "utf-8", "utf-16"])
def test_encodings(codec: str, ending: str) -> None:
    text = "# Zürich\n" + BASE.replace("prod", "prod  # größer")
    assert read(text.replace("\n", ending).encode(codec)) == read(BASE)


def test_a_range_shares_its_settings() -> None:
    hosts = read(HOSTS + "    a: {}\n    e[08:10].example.com: {lost: 'yes', ssh: {user: ops}}").etcd.hosts[1:]
    assert [(host.name, host.lost, host.ssh.user, host.line) for host in hosts] == [
        (f"e{number}.example.com", True, "ops", 5) for number in ("08", "09", "10")
    ]


def test_names_that_resemble_keywords_are_still_hosts() -> None:
    inventory = read(HOSTS + "    AUTO: {}\n    x-1: {}\n    ssh: {address: 192.0.2.1}\n    lost: {}\n  survivor: AUTO")
    assert (inventory.host_names, inventory.etcd.survivor) == (("AUTO", "x-1", "ssh", "lost"), "AUTO")


def test_a_colocated_master_ignores_merged_defaults() -> None:
    masters = read(BASE + "masters: {hosts: {m: &m {ssh: {user: ops}}, e0: {<<: *m}}}").masters
    assert [host.ssh.user for host in masters] == ["ops", None]


def test_variables_in_paths(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("UNSET", raising=False)
    (tmp_path / "known").touch()
    for written in ("$HOME/known", "${HOME}/known"):
        assert read(f"{BASE}ssh:\n  known_hosts: {written}").host("e0").ssh.known_hosts == tmp_path / "known"
    assert "set the environment variable UNSET" in problems(BASE + "ssh: {known_hosts: $UNSET/known}")[0].fix
    (tmp_path / "$HOME").touch()
    assert read(BASE + "ssh: {known_hosts: $HOME}").host("e0").ssh.known_hosts == tmp_path / "$HOME"


@pytest.mark.parametrize(
    ("text", "line", "fix"),
    [
        (HOSTS + "    a: {address: a, lost:true}", 4, "a space is missing after the colon: write `lost: …`"),
        (HOSTS + "    a:\n      lost:true", 4, "a space is missing after the colon"),
        (HOSTS + "    a:\n      address: a\n      lost:true\n    b:", 6, "a space is missing after the colon"),
        (HOSTS + "    a:\n      lost:true\n      address: a", 5, "a space is missing after the colon"),
        (HOSTS + "  - a:192.0.2.1", 4, "a space is missing after the colon"),
        (HOSTS + "    a:\n    b\n    c:", 5, "add the colon"),
        (HOSTS + "    a:\n    b: lost", 5, "write `{lost: true}`"),
        (HOSTS + "    a:\n    b: false", 5, "write its address"),
        (HOSTS + "    a: {address: no}", 4, "write the address"),
        (HOSTS + "    a:\n    address: 192.0.2.1", 5, "check the indentation"),
        (HOSTS + "    a:\n    survivor: a", 5, "check the indentation"),
        (HOSTS + "    a:\n    ssh: {user: ops}", 5, "check the indentation"),
        (HOSTS + "  - a:\n    address: 192.0.2.1", 4, "indent them further"),
        (HOSTS + "  - name: a\n  - lost: true", 5, "only the first line of a host has a dash"),
        (HOSTS + "  - a\n  - a", 5, "remove it"),
        (HOSTS + "    a[0:1]:\n    a1:", 5, "remove it"),
        (HOSTS + "    a[0:1]: 192.0.2.1", 4, "list the hosts one by one"),
        (HOSTS + "    a[0-2]:", 4, "as [0:2]"),
        (HOSTS + "    a[2:0]:", 4, "ascending order"),
        (HOSTS + "    a[0:1]:2222:", 4, "put the port in ssh"),
        (HOSTS + "    192.0.2.1:2379:", 4, "write the host alone"),
        (HOSTS + "    [a[0:2], b]", 4, "in quotes"),
        (HOSTS + "    a: 192.0.2.1/24", 4, "remove the prefix length"),
        (HOSTS + "    a: 2001:db8:::1", 4, "an IPv6 address has"),
        (HOSTS + "    a: {address: a, ansible_host: b}", 4, "keep one"),
        (HOSTS + "    a: {ansible_user: ops}", 4, "write `ssh: {user: …}`"),
        (HOSTS + "    a: {port: 22}", 4, "write `ssh: {port: …}`"),
        (HOSTS + "    a: {host: b}", 4, "did you mean 'address'?"),
        (HOSTS + "    a: {role: b}", 4, "correct its name, or remove it"),
        (HOSTS + "    a.example.com: 192.0.2.1\n  survivor: a", 5, "did you mean 'a.example.com'?"),
        (HOSTS + "    a.example.com: 192.0.2.1\n  survivor: 192.0.2.1", 5, "did you mean 'a.example.com'?"),
        (BASE + "  survivor: e2", 4, "write a name from etcd.hosts: 'e0', 'e1'"),
        (BASE + "  rejoin:", 4, "write [] to add no host, or leave the field out to add all"),
        (BASE + "  rejoin: none", 4, "write [] to add no host"),
        (BASE + "survivor: e0", 4, "'survivor' belongs directly below `etcd:`"),
        (BASE + "  confirm: false", 4, "'confirm' belongs at the top level"),
        (BASE + "masters: [e0, E0]", 4, "keep one"),
        (BASE + "masters: {m-0: {}}", 4, "indent it below `hosts:`"),
        (BASE + "ssh: {port: 22, Port: 23}", 4, "keep one"),
        (BASE + "ssh: {port: '022'}", 4, "without leading zeros"),
        (BASE + "ssh: {become: true}", 4, "did you mean 'sudo'?"),
        (BASE + "ssh: {ProxyCommand: gate}", 4, "~/.ssh/config"),
        (BASE + "ssh: {ProxyJump: gate}", 4, "jump_host"),
        (BASE + "ssh: {jump_host: -J gate}", 4, "ssh -J"),
        (BASE + "ssh: {jump_host: 'gate:70000'}", 4, "ssh -J"),
        (BASE + "ssh: {user: \u201cops\u201d}", 4, "typographic quotes"),
        (BASE + "ssh: {known_hosts: ${HOME}/known}", 4, "in quotes"),
        (BASE + "backup: {directory: $HOME/backup}", 4, "not expanded on the hosts"),
        (f"```yaml\n{BASE}```", 1, "Markdown"),
        (BASE.replace("prod", ""), 1, "name it"),
    ],
)
def test_what_is_ambiguous_is_refused_with_the_right_fix(text: str, line: int, fix: str) -> None:
    (problem,) = problems(text + "\n")
    assert problem.line == line
    assert fix in problem.fix


@pytest.mark.parametrize(
    "text",
    [
        BASE + "ssh: {password: CANARY}",
        BASE + "ssh: {password: a,CANARY}",
        BASE + "ssh: {password:CANARY}",
        BASE + "ssh:\n  password:CANARY",
        BASE + "ssh:\n  password=CANARY",
        BASE + "ssh:\n  user: ops\n  password:CANARY\n  port: 22",
        BASE + "ssh:\n  password: *CANARY",
        BASE + "ssh:\n  password: !CANARY",
        BASE + "ssh:\n  password: !a!CANARY",
        BASE + "ssh:\n  password: 'CANARY\n  port: 22",
        BASE + "ssh:\n  Sudo-Password: CANARY",
        BASE + "ssh:\n  passphrase: CANARY",
        BASE + "become_pass: CANARY",
        HOSTS + "    a: {ansible_ssh_pass: CANARY}",
        HOSTS + "    a:\n    password: CANARY",
        HOSTS + "  - a ansible_password=CANARY",
        HOSTS + "  - {name: a, password: CANARY}",
    ],
)
def test_a_password_is_refused_and_not_shown(text: str) -> None:
    (problem,) = problems(text + "\n")
    assert "CANARY" not in repr(problem)
    for way in ("--ask-pass", "--ask-become-pass", "REQUORUM_SSH_PASSWORD", "REQUORUM_BECOME_PASSWORD"):
        assert way in problem.fix


@pytest.mark.parametrize(
    "text", [BASE + "ssh: {sudo: CANARY}", BASE + "ssh: {user: 'ops:CANARY'}", HOSTS + "  - ops:CANARY@a"]
)
def test_what_may_be_a_password_is_not_shown(text: str) -> None:
    (problem,) = problems(text)
    assert "CANARY" not in str(problem)


@pytest.mark.parametrize(
    "text",
    [
        "[etcd]\na\n",
        "gate.example.com\n\n[etcd]\na ansible_password=x\n",
        "a ansible_host=192.0.2.1\n",
        "all:\n  hosts:\n    a:\n",
        "OSEv3:\n  children:\n    etcd:\n",
        "etcd:\n  hosts:\n    a:\nworkers:\n  hosts:\n    b:\n",
        "[nodes]\n" + "node.example.com\n" * 20_000,
    ],
    ids=lambda text: text[:16],
)
def test_an_ansible_inventory_is_recognised(text: str) -> None:
    (problem,) = problems(text)
    assert "`requorum init --from-ansible prod.yaml`" in problem.fix


@pytest.mark.parametrize(
    "text",
    [
        HOSTS + "".join(f"    h{n}: {{address: a{n}.example.com}}\n" for n in range(1001)),
        HOSTS + "".join(f"    h{n}: {{address: a{n}.example.com}}\n" for n in range(10_000)),
        HOSTS + "    h[0:1000]:",
        HOSTS + "    h[0:999999999999999999999]:",
        HOSTS + "    h[0:999][0:999][0:999]:",
        HOSTS + "".join(f"    h{n}-[1:900]:\n" for n in range(500)),
        BASE + "masters: ['m[1:500]']\nnodes: ['n[1:499]']",
    ],
    ids=["listed", "large file", "range", "huge range", "nested ranges", "many ranges", "all sections"],
)
def test_more_than_a_thousand_hosts_are_refused(text: str) -> None:
    (problem,) = problems(text)
    assert "1,000 hosts" in problem.expected


def test_a_thousand_hosts_are_accepted() -> None:
    assert len(read(BASE + "masters: [e0, 'm[1:500]']\nnodes: ['n[1:498]']").all_names) == 1000


def test_unit_and_bin_dir_of_a_host_override_the_general_ones() -> None:
    found = read(HOSTS + "    e0:\n    e1: {unit: kv@a.service, bin_dir: /srv/bin}\n  unit: kv\n  bin_dir: /opt/kv/\n")
    assert [(h.unit, h.bin_dir) for h in found.etcd.hosts] == [("kv.service", "/opt/kv"), ("kv@a.service", "/srv/bin")]
    assert read(BASE + "  unit: auto\n") == read(BASE)


@pytest.mark.parametrize(
    "line",
    ["unit: a b", "unit: /etc/kv.service", "unit: kv.timer", "unit: kv@", "unit: --all", "unit: true", "unit: [a]",
     "bin_dir: bin", "bin_dir: /opt/etcdctl"],
)  # fmt: skip
def test_unusable_unit_or_bin_dir_is_refused(line: str) -> None:
    assert [one.field for one in problems(f"{BASE}  {line}\n")] == [f"etcd.{line.partition(':')[0]}"]


@pytest.mark.parametrize("to", ["backup@nas:/srv/etcd", "nas:etcd", "s3:/bucket/x", "s3//bucket", r"\\nas\etcd"])
def test_a_remote_place_for_backups_is_no_directory(to: str) -> None:
    inventory = read(f"{BASE}\nbackup: {{to: '{to}'}}")
    assert "s3://BUCKET/PREFIX" in inventory.backup.to_fault
    assert inventory.backup.to_fault in inventory.warnings[0]


@pytest.mark.parametrize("to", ["./nas:etcd", "/mnt/nas:1", "s3://bucket/x", "s3/copies"])
def test_a_directory_may_have_a_colon(to: str) -> None:
    inventory = read(f"{BASE}\nbackup: {{to: '{to}'}}")
    assert (inventory.backup.to_fault, inventory.warnings) == ("", ())
