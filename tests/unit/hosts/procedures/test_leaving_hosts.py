"""What leaves the cluster with a host, and who still points at it. The hosts are fakes."""

from dataclasses import replace

import pytest

from requorum.etcd.tls.certificates import CertificateFile, Certificates
from requorum.hosts.diagnosis.marker import member_lines
from requorum.hosts.facts.marker import Decided
from requorum.hosts.facts.pki import ca
from requorum.hosts.facts.pki.ca import Ca, CaKey
from requorum.hosts.operations.marker import marker_for
from requorum.hosts.procedures.members.ca_keys import find_leaving_keys
from requorum.hosts.procedures.members.procedure import ChangeMembers
from requorum.hosts.procedures.members.tasks import _advise_wipe
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.internal import host_state
from requorum.run.diagnosis import RepairWork
from tests.unit.builders import client, emptied, healthy, members, name, names, recovery_marker, stopped
from tests.unit.hosts.clients.kubernetes.planned_steps import stacked
from tests.unit.hosts.procedures.quota.full_members import HEALTHY, codes
from tests.unit.made_certificates import certificate, files, public

KEY = CaKey(ca.KEY, public("ca"))
LOCKED = CaKey(ca.KEY, b"")
UNRELATED = CaKey(ca.KEY, public("other"))
KUBERNETES_KEYS = ("/etc/kubernetes/pki/ca.key", "/etc/kubernetes/pki/front-proxy-ca.key")


def with_keys(facts, *keys):
    return replace(facts, ca=Ca(keys=keys))


def list_tasks(run):
    return list(host_state.retirement_tasks(Cluster(run)))


def test_the_last_host_with_the_key_is_not_retired_unasked(examine):
    run = examine(with_keys(HEALTHY[0], KEY), *HEALTHY[1:], retire=names(0))
    [problem] = run.current_diagnosis.problems
    assert (problem.code, problem.host, str(problem.decisions)) == ("retire-only-ca-key", name(0), "--accept-ca-loss")
    assert ca.KEY in problem.summary
    assert problem.remedy.startswith(f"Copy {ca.FOLDER} to")
    assert not run.acts


@pytest.mark.parametrize(
    ("on_leaving", "on_staying", "leaves"),
    [
        pytest.param(KEY, KEY, False, id="copied"),
        pytest.param(KEY, replace(KEY, path="/etc/etcd/ca-key.pem"), False, id="copied to another path"),
        pytest.param(KEY, UNRELATED, True, id="another key at that path"),
        pytest.param(KEY, LOCKED, True, id="damaged copy"),
        pytest.param(LOCKED, LOCKED, False, id="copied with its passphrase"),
        pytest.param(LOCKED, None, True, id="passphrase"),
        pytest.param(UNRELATED, None, False, id="a CA that is not trusted"),
        pytest.param(CaKey("/etc/etcd/peer.key", b""), None, False, id="the member's own key"),
    ],
)
def test_which_keys_leave(on_leaving, on_staying, leaves):
    leaving = replace(with_keys(HEALTHY[0], on_leaving), certificates=files(certificate("leaf")))
    staying = with_keys(HEALTHY[1], on_staying) if on_staying else HEALTHY[1]
    left = find_leaving_keys(names(0), {name(0): leaving, name(1): staying}, {})
    assert [keys.of_etcd for keys in left] == ([(on_leaving.path,)] if leaves else [])


def test_a_key_stays_only_on_a_host_that_stays(examine):
    both = [with_keys(healthy(number, members(0, 1)), KEY) for number in (0, 1)]
    assert codes(examine(*both, emptied(2), retire=names(0, 1))) == ["retire-only-ca-key"] * 2
    assert codes(examine(*both, with_keys(emptied(2), KEY), retire=names(0, 1))) == []


def test_keys_that_could_not_be_read_are_not_taken_for_absent(examine):
    unread = replace(HEALTHY[0], unknown={"ca": "timeout"})
    assert codes(examine(unread, *HEALTHY[1:], retire=names(0))) == ["retire-only-ca-key"]


@pytest.mark.parametrize("kept", [0, 1, 2])
def test_the_keys_of_kubernetes_count_too(examine, kept):
    hosts = stacked(HEALTHY[0], ca_keys=KUBERNETES_KEYS), stacked(HEALTHY[1], ca_keys=KUBERNETES_KEYS[:kept])
    problems = examine(*hosts, HEALTHY[2], retire=names(0)).current_diagnosis.problems
    assert [problem.code for problem in problems] == ["retire-only-ca-key"] * (kept < 2)
    for problem in problems:
        assert problem.summary.endswith(f": {', '.join(KUBERNETES_KEYS[kept:])}.")


def test_an_accepted_key_is_named_by_the_plan_and_by_a_task(examine):
    run = examine(with_keys(HEALTHY[0], KEY), *HEALTHY[1:], retire=names(0), accept_ca_loss=True)
    assert run.acts
    assert ca.KEY in dict(ChangeMembers(run).consequences())["CA"]
    assert any(ca.KEY in task and "Backups will lack" in task for task in list_tasks(run))


def interrupted(hosts, *flags):
    marker = replace(
        recovery_marker(),
        survivor=name(0),
        forces=False,
        members=member_lines(healthy(0)),
        repairs=(RepairWork("members", names(0)),),
        decided=Decided((f"--retire {name(0)}", *flags)),
    )
    return [replace(facts, marker=marker_for(healthy(number), marker)) for number, facts in enumerate(hosts)]


def test_a_resumed_run_remembers_the_decision_only_for_the_same_hosts(examine):
    hosts = interrupted([with_keys(HEALTHY[0], KEY), *HEALTHY[1:]], "--accept-ca-loss")
    assert codes(examine(*hosts)) == []
    assert codes(examine(*hosts, retire=names(1))) == ["retire-only-ca-key"]


def test_a_key_does_not_keep_a_removed_member_from_its_fence(examine):
    staying = [healthy(number, members(1, 2)) for number in (1, 2)]
    run = examine(*interrupted([with_keys(stopped(0), KEY), *staying]))
    assert run.acts
    assert any("Backups will lack" in task for task in list_tasks(run))


def test_a_lost_host_with_the_key_gets_a_task_and_no_refusal(examine):
    run = examine(*HEALTHY[:2], with_keys(emptied(2), KEY), lost=names(2))
    assert run.acts
    run.make_model()
    assert any(ca.KEY in str(task) for task in host_state.manual_tasks(Cluster(run)))


def test_the_plan_and_a_task_give_the_old_and_the_new_endpoints(examine):
    run = examine(*(healthy(number, members(0, 1)) for number in (0, 1)), emptied(2), retire=names(0, 1))
    planned = dict(ChangeMembers(run).consequences())["Clients"]
    assert planned.splitlines()[1:] == [f"  retired: {client(0)},{client(1)}", f"  new:     {client(2)}"]
    assert planned in list_tasks(run)


@pytest.mark.parametrize(("share", "has_backups"), [("", True), ("nas:/export", False)])
def test_a_task_says_what_to_wipe(examine, share, has_backups):
    retired = replace(with_keys(HEALTHY[0], KEY), machine=replace(HEALTHY[0].machine, backup_remote=share))
    run = examine(retired, with_keys(HEALTHY[1], KEY), HEALTHY[2], retire=names(0))
    heading, *places = list_tasks(run)[-1].splitlines()
    assert heading.startswith(f"{name(0)}: ")
    assert places[:2] == ["  data:    /var/lib/etcd", "  keys:    /etc/etcd"]
    assert places[2:] == [f"  backups: Requorum's copies in {run.inventory.backup.directory}"] * has_backups


@pytest.mark.parametrize(
    ("key", "target", "wiped", "searched"),
    [
        pytest.param("/etc/etcd/peer.key", "", "/etc/etcd", "", id="openshift-ansible"),
        pytest.param("/etc/ssl/etcd/ssl/member-a-key.pem", "", "/etc/ssl/etcd/ssl", "", id="Kubespray"),
        pytest.param("/etc/ssl/etcd.key", "", "/etc/ssl/etcd.key", "/etc/ssl", id="general directory"),
        pytest.param("/etc/etcd/a.key", "/etc/a.key", "/etc/etcd, /etc/a.key", "/etc", id="link"),
        pytest.param("/srv/etcd/a.key", "", "/srv/etcd/a.key", "/srv/etcd", id="above the backups"),
    ],
)
def test_the_wipe_covers_the_keys_beside_the_configured_ones(key, target, wiped, searched):
    file = CertificateFile("peer-key-file", key, readable=True, pem=b"", target=target)
    retired = replace(HEALTHY[0], certificates=Certificates((file,)))
    expected = [f"  keys:    {wiped}"]
    if searched:
        expected.append(f"           and any other key of this cluster in {searched}")
    assert _advise_wipe(retired, "/srv/etcd/backups", {}).splitlines()[2:-1] == expected
