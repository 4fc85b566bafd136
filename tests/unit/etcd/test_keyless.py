"""Users, roles and leases count as data, but the ordinary coming and going of leases raises no alarm."""

import pytest

from requorum.etcd.storage.backend import serve_image
from requorum.etcd.storage.keyless import LEASES, USERS, Keyless, find_lacking, read_keyless
from requorum.etcd.storage.wal.fork import find_writes
from requorum.etcd.storage.wal.remains import read_remains
from tests.unit.etcd.keyless_states import keyless
from tests.unit.safeguards.situation import NAMES, Data


@pytest.mark.parametrize(
    ("kept", "other", "lacking"),
    [
        pytest.param(keyless(), keyless(index=120), "", id="later entries change nothing"),
        pytest.param(keyless(), keyless(users="ab"), USERS, id="a new user"),
        pytest.param(keyless(users="ab"), keyless(), "", id="an earlier state of the users"),
        pytest.param(keyless(users="ab"), keyless(users="ac"), USERS, id="each has added another user"),
        pytest.param(keyless(is_enabled=False), keyless(), USERS, id="authentication was enabled"),
        pytest.param(keyless(), keyless(is_enabled=False), "", id="before it was enabled"),
        pytest.param(keyless(revision=60), keyless(users="ab"), USERS, id="a new user beside later keys"),
        pytest.param(keyless(), keyless(users="ab", index=5, members=[7]), USERS, id="a new user after a restore"),
        pytest.param(keyless(), keyless(leases=[1], index=100), LEASES, id="a new lease"),
        pytest.param(keyless(leases=[1]), keyless(index=100), LEASES, id="a revoked lease"),
        pytest.param(keyless(index=100), keyless(leases=[1]), "", id="a lease has ended since"),
        pytest.param(keyless(index=5, members=[7]), keyless(leases=[1]), "", id="it has ended after a restore"),
        pytest.param(keyless(index=5, revision=51), keyless(leases=[1]), "", id="after a restore with the same IDs"),
        pytest.param(keyless(index=5, users="ab"), keyless(leases=[1]), "", id="only later users show that restore"),
    ],
)
def test_what_one_copy_lacks_of_another(kept, other, lacking):
    assert find_lacking(kept, other) == lacking


def read_database(moment: str) -> Keyless:
    return serve_image(read_keyless(), Data(moment).files(NAMES[0])["snap/db"])


def read_wal(moment: str):
    files = Data(moment).files(NAMES[0])
    segments = [(path.removeprefix("wal/"), content) for path, content in files.items() if path.endswith(".wal")]
    return read_remains(moment, segments).stretches


@pytest.mark.parametrize("moment", ["with-lease", "lease-ended", "with-user"])
def test_a_wal_leads_to_the_state_that_etcd_has_stored(moment):
    predicted = read_database("current").after(read_wal(moment))
    stored = read_database(moment)
    assert predicted.leases == stored.leases
    assert len(stored.leases) == (moment == "with-lease")
    assert (predicted.auth.revision, predicted.auth.grants) == (stored.auth.revision, stored.auth.grants)
    assert ("joiner" in stored.auth.users) is (moment == "with-user")


def test_entries_after_a_gap_are_not_applied():
    [stretch] = read_wal("with-user")
    before = read_database("current")
    assert before.after([stretch.between(stretch.last, stretch.last)]) == before


def test_a_grant_and_a_new_user_are_writes():
    wal = read_wal("with-user")
    assert find_writes(wal, Data("current").index(), wal[-1].last).count == 3  # The lease was also revoked.
