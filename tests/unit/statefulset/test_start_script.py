"""A script in the pod template that would empty the data directory."""

from types import SimpleNamespace

import pytest

from requorum.statefulset.data.start_script import check_start_script

DATA_DIR = "/var/run/etcd/default.etcd"


@pytest.mark.parametrize("has_marker", [False, True])
@pytest.mark.parametrize("directory", [DATA_DIR, "$ETCD_DATA_DIR", "$(ETCD_DATA_DIR)", "$(BASE)/default.etcd"])
def test_the_directory_is_recognized_in_the_variables_of_the_shell_and_of_kubernetes(directory, has_marker):
    script = f"[ -f {directory}/.ready ] || rm -rf {directory}/*\nexec etcd"
    variables = [{"name": "BASE", "value": "/var/run/etcd"}, {"name": "ETCD_DATA_DIR", "value": "$(BASE)/default.etcd"}]
    workload = SimpleNamespace(container={"command": ["sh", "-c", script], "env": variables})
    replica = SimpleNamespace(name="etcd-0", has_volume=True, settings=SimpleNamespace(data_dir=DATA_DIR, wal_dir=""))
    fake_reader = SimpleNamespace(run=lambda *words: ["yes"] if has_marker else [])
    problems = check_start_script(SimpleNamespace(reader=lambda *_: fake_reader), workload, replica)
    assert [problem.code for problem in problems] == ([] if has_marker else ["launcher-deletes-data"])


@pytest.mark.parametrize(
    ("script", "is_refused"),
    [
        (f"rm -rf {DATA_DIR}/member", True),
        (f"etcdctl endpoint health || rm -rf {DATA_DIR}", True),
        (f"if ! etcdctl member list | grep -q $HOSTNAME; then rm -rf {DATA_DIR}/*; fi", True),
        (f"[ -d {DATA_DIR}/member/wal ] || etcdctl endpoint health || rm -rf {DATA_DIR}", False),
        (f"if [ ! -d {DATA_DIR}/member ]; then rm -rf {DATA_DIR}/*; fi", False),
        (f"if [ -e {DATA_DIR} ]; then exec etcd; fi; rm -rf {DATA_DIR}", False),
        (f"rm -rf {DATA_DIR}/lost+found", False),
    ],
)
def test_any_removal_that_can_reach_a_complete_member_is_refused(script, is_refused):
    workload = SimpleNamespace(container={"command": ["sh", "-c", f"{script}\nexec etcd"]})
    replica = SimpleNamespace(name="etcd-0", has_volume=True, settings=SimpleNamespace(data_dir=DATA_DIR, wal_dir=""))
    fake_reader = SimpleNamespace(run=lambda *words: [])
    problems = check_start_script(SimpleNamespace(reader=lambda *_: fake_reader), workload, replica)
    assert [problem.code for problem in problems] == ["launcher-deletes-data"] * is_refused
    assert all(f"[ -d {DATA_DIR}/member/wal ]" in problem.remedy for problem in problems)
