"""Which hosts leave the group [etcd], which return, and when an ambiguous file stops the recovery."""

import hashlib
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.hosts.clients.ansible import edits as ansible_edits
from requorum.hosts.clients.ansible.facts import AnsibleFile, Original, parse_record
from requorum.hosts.clients.ansible.inventory import Inventory
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.run.verdict import Verdict
from tests.unit.builders import emptied, healthy, inventory, member, members, name, names, survey, unreachable

OURS = inventory()
PLAIN = "[etcd]  # ours\netcd-[0:2].example.com v=1\n\n[nodes]\nn1\n"
ALONE = PLAIN.replace("etcd-[0:2].example.com", name(0))


def file(
    text: str, original: str = "", *, out: tuple[str, ...] = (), before: tuple[str, ...] = (), first: str = ""
) -> AnsibleFile:
    kept = None
    if original:
        digest = hashlib.sha256(original.encode()).hexdigest()
        kept = Original("/hosts", "r1", "r1/backup/ansible-inventory", digest, "644", "0:0", out, before, first)
    return AnsibleFile(Path("/hosts"), text, "644", "0:0", record=kept, original=original)


def test_removing_and_restoring_hosts_gives_the_original() -> None:
    alone = ansible_edits.edited(OURS, file(PLAIN), names(1, 2))
    assert alone == ALONE
    noted = ansible_edits.original_record(file(PLAIN), "r1", "copy", ansible_edits.outside(file(PLAIN), alone))
    assert (noted.out, noted.before, noted.recovery) == (names(1, 2), (), "r1")
    then = file(alone, PLAIN, out=noted.out)
    assert ansible_edits.taken_out(OURS, then) == names(1, 2)
    assert ansible_edits.edited(OURS, then, names(2)) == PLAIN.replace("[0:2]", "[0:1]")
    assert ansible_edits.edited(OURS, then, ()) == PLAIN
    assert parse_record(noted.text()) == noted


def test_later_edits_by_the_operator_are_kept() -> None:
    theirs = ALONE.replace("[nodes]\n", "[nodes]\nn0\n")
    then = file(theirs, PLAIN, out=names(1, 2))
    assert ansible_edits.edited(OURS, then, names(2)) == theirs.replace("v=1\n", f"v=1\n{name(1)} v=1\n")
    back = ansible_edits.edited(OURS, then, ())
    assert Inventory(Path("/hosts"), back).hosts == names(0, 1, 2)
    assert "n0\n" in back


def test_a_host_removed_by_the_operator_is_not_restored() -> None:
    three = PLAIN.replace("v=1\n", "v=1\nother\n")
    assert ansible_edits.edited(OURS, file(ALONE, three, out=names(1, 2)), ()) == PLAIN


def test_an_abort_goes_back_to_what_the_recovery_found() -> None:
    found = PLAIN.replace("[0:2]", "[0:1]")
    then = file(ALONE, PLAIN, out=names(1, 2), before=names(2))
    assert ansible_edits.restored(then) == found
    assert ansible_edits.restored(replace(then, text="# x\n" + ALONE)).startswith("# x\n")
    second = ansible_edits.original_record(file(found, PLAIN, out=names(2)), "r2", "copy", names(1, 2))
    assert (second.recovery, second.before, second.copy) == ("r2", names(2), "r1/backup/ansible-inventory")


def test_a_record_is_obsolete_once_all_hosts_are_back() -> None:
    new = ansible_edits.original_record(file(PLAIN + "# x\n", PLAIN, out=names(1)), "r2", "r2/copy", names(2))
    assert (new.copy, new.before) == ("r2/copy", ())


@pytest.mark.parametrize(
    ("line", "found"),
    [
        (f"{name(1)}", True),
        ("ETCD-1.example.com", True),
        ("m1 ansible_host=10.0.0.11", True),
        ("m1 etcd_ip=10.0.0.11", True),
        (f"m1 openshift_public_hostname={name(1)}", True),
        (f"m1 etcd_hostname='{name(1)}'", True),
        ("10.0.0.11", True),
        ("m1", False),
        ("etcd-1", False),
        ("m1 ansible_host=10.0.0.12x", False),
    ],
)
def test_a_host_is_matched_by_name_or_variables(line: str, found: bool) -> None:
    ansible = Inventory(Path("/hosts"), f"[etcd]\n{name(0)}\n{line}\n{name(2)}\n")
    assert (name(1) in ansible_edits.match_hosts(OURS, ansible, {}).names) is found


def test_a_host_is_matched_by_its_member_name() -> None:
    """The installer uses full host names, also for the members. Requorum's inventory may use short ones."""
    theirs = file("[etcd]\nm1.dc.example.com\nm2.dc.example.com\nx\n")
    assert "cannot be found" in ansible_edits.edit_obstacles(OURS, theirs, names(1))[0]
    result = replace(theirs, known={"m1.dc.example.com": name(1), "m2.dc.example.com": name(2)})
    assert ansible_edits.edit_obstacles(OURS, result, names(1)) == []
    assert ansible_edits.edited(OURS, result, names(1)) == "[etcd]\nm2.dc.example.com\nx\n"


def test_host_variables_in_another_group_count() -> None:
    ansible = Inventory(Path("/hosts"), "[etcd]\nm1\n[nodes]\nm1 openshift_ip=10.0.0.11\n")
    assert ansible_edits.match_hosts(OURS, ansible, {}).names == {name(1): "m1"}


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (PLAIN, ""),
        ("[nodes]\nn1\n", "no group [etcd]"),
        (f"[etcd]\n{name(0)}\nx\n", f"{name(1)}, {name(2)} must leave [etcd] but cannot be found in it. "
         "These entries may be the same hosts: x (line 3)"),
        (f"[etcd]\n{name(0)}\n", ""),
        (f"[etcd]\n{name(1)}\n{name(2)}\n", "[etcd] would be empty"),
        (f"[etcd]\n{name(0)}\nx ansible_host=10.0.0.11\ny etcd_ip=10.0.0.11\n{name(2)}\n", "may be any of x, y"),
        ("[a]\nb\n[etcd:children]\na\n", ""),
    ],
)  # fmt: skip
def test_what_stops_a_recovery(text: str, message: str) -> None:
    problems = ansible_edits.edit_obstacles(OURS, file(text), names(1, 2))
    assert [message in problem for problem in problems] == ([True] if message else []), problems


def test_a_host_that_is_already_removed_need_not_be_found() -> None:
    stranger = ALONE + "[etcd]\nx\n"
    assert ansible_edits.edit_obstacles(OURS, file(stranger, PLAIN, out=names(1, 2)), names(1, 2)) == []


def test_a_group_of_groups_is_not_edited() -> None:
    grouped = file("[a]\nb\n[etcd:children]\na\n")
    assert ansible_edits.manual_edit_reason(grouped) == "[etcd] is a group of groups (a)"


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("/hosts", f"[masters]\n{name(1)}\n{name(2)}\n[etcd]\n{name(0)}\n[etcd:children]\nmasters\n"),
        (
            "/hosts.yml",
            f"masters: {{hosts: {{{name(1)}: , {name(2)}: }}}}\netcd:\n  hosts:\n    {name(0)}:\n  children:\n    masters:\n",
        ),
    ],
)
def test_a_group_with_hosts_and_groups_is_not_edited(path: str, text: str) -> None:
    """The hosts of child groups belong to [etcd] too, so a removed host would stay in it unnoticed."""
    mixed = replace(file(text), path=Path(path))
    assert ansible_edits.manual_edit_reason(mixed) == "[etcd] is a group of groups (masters)"
    assert ansible_edits.edit_obstacles(OURS, mixed, names(1, 2)) == []
    assert ansible_edits.disagreements(OURS, mixed, names(0, 1, 2)) == []
    then = replace(file(text, PLAIN, out=names(1, 2)), path=mixed.path)  # Edited earlier, but no longer editable.
    assert ansible_edits.taken_out(OURS, then) == ()


def test_the_hosts_of_child_groups_are_compared_with_the_members() -> None:
    nested = file(f"[a]\n{name(1)}\n[b]\n{name(0)}\n[a:children]\nb\n[etcd:children]\na\n")
    assert ansible_edits.disagreements(OURS, nested, names(0, 1)) == []
    assert ansible_edits.disagreements(OURS, nested, names(0, 1, 2)) == [f"{name(2)} is a member but is not in [etcd]."]
    assert ansible_edits.first(OURS, nested) == name(1)


def test_the_first_host_is_reported() -> None:
    assert ansible_edits.first_after(OURS, file(PLAIN), names(0, 1), ()) == (name(0), name(2))
    assert ansible_edits.first_after(OURS, file(PLAIN), names(0), ()) == (name(0), name(1))
    assert ansible_edits.first_after(OURS, file(PLAIN), names(0), names(2)) == (name(0), name(2))
    assert ansible_edits.first_after(OURS, file(PLAIN), names(1), names(2)) == ("", "")
    assert ansible_edits.first(OURS, file("[etcd]\nm0 etcd_ip=10.0.0.10\n")) == name(0)
    assert ansible_edits.first(OURS, file("[etcd]\nx\n")) == ""


@pytest.mark.parametrize(
    ("out", "holders", "kept", "first"),
    [
        ((0,), (0, 2), "", name(2)),
        ((0,), (1, 2), "", ""),
        ((0,), (), "", ""),
        ((1,), (2,), "", ""),
        ((0,), (), name(2), name(2)),
        ((0,), (1, 2), name(2), name(2)),
        ((0,), (1,), name(2), ""),
        ((0, 2), (), name(2), ""),
        ((), (2,), name(2), ""),
    ],
    ids=[
        "third has the CA", "second has the CA", "no CA", "first host stays", "CA no longer known", "two have the CA",
        "CA is on another host", "moved host leaves", "all are back",
    ],
)  # fmt: skip
def test_which_host_moves_to_the_top(out: tuple[int, ...], holders: tuple[int, ...], kept: str, first: str) -> None:
    """openshift-ansible expects the CA on the first host, so the replacement has to have it."""
    found = file(PLAIN, PLAIN, first=kept) if kept else file(PLAIN)
    assert ansible_edits.new_first_host(OURS, found, names(*out), names(*holders)) == first


SECOND_FIRST = PLAIN.replace("etcd-[0:2].example.com v=1\n", f"{name(2)} v=1\n{name(1)} v=1\n")


def test_a_moved_host_returns_to_its_position() -> None:
    text = ansible_edits.edited(OURS, file(PLAIN), names(0), name(2))
    assert text == SECOND_FIRST
    note = ansible_edits.original_record(file(PLAIN), "r1", "copy", names(0), name(2))
    assert (note.first, note.first_before, parse_record(note.text())) == (name(2), "", note)
    then = file(text, PLAIN, out=names(0), first=name(2))
    assert ansible_edits.edited(OURS, then, names(0), name(2)) == text
    assert ansible_edits.edited(OURS, then, ()) == PLAIN
    assert ansible_edits.edited(OURS, then, names(1)) == PLAIN.replace("[0:2]", "0").replace(
        "v=1\n", f"v=1\n{name(2)} v=1\n"
    )
    assert ansible_edits.restored(then) == PLAIN


def test_a_moved_host_keeps_the_operators_edits_when_it_returns() -> None:
    theirs = SECOND_FIRST.replace(f"{name(2)} v=1", f"{name(2)} v=2").replace("n1", "n2")
    then = file(theirs, PLAIN, out=names(0), first=name(2))
    complete = PLAIN.replace("etcd-[0:2].example.com v=1\n", f"{name(0)} v=1\n{name(1)} v=1\n{name(2)} v=2\n")
    assert ansible_edits.edited(OURS, then, ()) == complete.replace("n1", "n2")
    assert ansible_edits.restored(then) == complete.replace("n1", "n2")


def test_aborting_a_later_recovery_restores_the_earlier_order() -> None:
    """The earlier recovery moved the third host to the top. The later one removed that host."""
    left = PLAIN.replace("[0:2]", "1")
    found = file(SECOND_FIRST, PLAIN, out=names(0), first=name(2))
    note = ansible_edits.original_record(found, "r2", "copy", names(0, 2))
    assert (note.before, note.first, note.first_before) == (names(0), "", name(2))
    assert ansible_edits.restored(AnsibleFile(Path("/hosts"), left, record=note, original=PLAIN)) == SECOND_FIRST


def test_a_line_that_cannot_be_moved_is_no_reason_not_to_recover() -> None:
    odd = f"etcd:\n  hosts:\n    {name(0)}:\n"
    for group, blanks, host in (("x", 8, name(1)), ("y", 10, name(2))):
        odd += f"{group}:\n  children:\n    etcd:\n      hosts:\n{' ' * blanks}{host}:\n"
    assert ansible_edits.edited(OURS, file(odd), names(0), name(2)) == odd.replace(f"    {name(0)}:\n", "")
    assert ansible_edits.first_after(OURS, file(odd), names(0), names(2)) == (name(0), name(1))


def test_notes_list_missing_and_unknown_hosts() -> None:
    text = f"[etcd]\n{name(0)}\nx\n[new_etcd]\n{name(1)}\n"
    result = ansible_edits.edit_notes(OURS, file(text), (), names(1))
    assert result == [
        f"{name(1)} is not in [etcd] of /hosts. It is in [new_etcd]. Requorum will not add it.",
        f"{name(2)} is not in [etcd] of /hosts. Add it.",
        "[etcd] of /hosts lists x, which is not in etcd.hosts.",
    ]


def test_variables_lost_by_other_groups_are_reported() -> None:
    """A playbook for [masters] would use the wrong address while the host is removed."""
    text = f"[masters]\n{name(1)} x=1\n{name(0)}\n[etcd]\n{name(0)} ansible_host=a\n{name(1)} ansible_host=b x=1\n{name(2)} y=1\n"
    assert ansible_edits.edit_notes(OURS, file(text), names(1, 2), ()) == [
        f"{name(1)} is also in [masters], but only its line in [etcd] sets ansible_host. Playbooks lack these variables "
        "until the host is restored."
    ]


def test_disagreements() -> None:
    text = f"[etcd]\n{name(0)}\n{name(1)}\nx\n"
    assert ansible_edits.disagreements(OURS, file(text), names(0, 2)) == [
        f"{name(2)} is a member but is not in [etcd].",
        f"{name(1)} is in [etcd], but no member runs on {name(1)}.",
        "x is in [etcd] but not in etcd.hosts.",
    ]
    assert ansible_edits.disagreements(OURS, file(PLAIN), names(0, 1, 2)) == []


def test_the_members_that_stay() -> None:
    lost = survey(healthy(0, members(0)), emptied(1), emptied(2))
    found = diagnose(OURS, lost)
    assert ansible_edits.remaining_hosts(OURS, lost, replace(found, verdict=Verdict.LOST, survivor=name(0))) == {
        name(0)
    }
    one_gone = survey(healthy(0), healthy(1), emptied(2))
    found = diagnose(OURS, one_gone)
    assert found.verdict is Verdict.DEGRADED
    assert ansible_edits.remaining_hosts(OURS, one_gone, found) == set(names(0, 1))
    declared_lost = inventory(lost=[2])
    one_silent = survey(healthy(0), healthy(1), unreachable(2))
    assert ansible_edits.remaining_hosts(declared_lost, one_silent, diagnose(declared_lost, one_silent)) == set(
        names(0, 1)
    )
    learner = (*members(0, 1), member(2, learner=True))
    joining = survey(healthy(0, learner), healthy(1, learner), emptied(2))
    assert ansible_edits.remaining_hosts(OURS, joining, diagnose(OURS, joining)) == set(names(0, 1))


def test_a_pending_edit_makes_a_healthy_cluster_unfinished() -> None:
    complete = survey(healthy(0), healthy(1), healthy(2))
    found = diagnose(OURS, complete)
    then = ansible_edits.add_pending_edits(OURS, file(ALONE, PLAIN, out=names(1, 2)), found)
    assert then.verdict is Verdict.UNFINISHED
    assert then.acts
    assert f"{name(1)} is a member and has yet to be restored to [etcd] of /hosts." in then.proof
    assert ansible_edits.add_pending_edits(OURS, file(PLAIN), found) == found
    assert (
        ansible_edits.add_pending_edits(OURS, AnsibleFile(Path("/hosts"), manual_reason="it is encrypted"), found)
        == found
    )


def test_a_later_reordering_by_the_operator_is_kept() -> None:
    """A recovery moved the host with the CA to the top. The operator then added a host above it."""
    kept = Original("/hosts", "r1", "copy", "0", "644", "0:0", names(0), first=name(2))
    text = f"[etcd]\nnew\n{name(2)}\n{name(1)}\n"
    found = AnsibleFile(
        Path("/hosts"), text, record=kept, original="[etcd]\n" + "".join(f"{one}\n" for one in names(0, 1, 2))
    )
    hosts = Inventory(Path("/hosts"), ansible_edits.with_edits(OURS, found).original).hosts
    assert [one for one in hosts if one != name(0)] == ["new", name(2), name(1)]
