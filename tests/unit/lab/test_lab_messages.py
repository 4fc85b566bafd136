"""Test the checker of messages that the random rehearsals and the generated states share."""

import pytest

from lab.drawn.messages import find_flaws

FINDING = (
    "etcd was killed by SIGKILL while it loaded its data.\n          Its memory limit is 64 MiB, which is too little."
)


@pytest.mark.parametrize(
    "text",
    [
        "Its peer URL has changed from  to https://10.0.0.10:2380.",
        "cause     Its peer URL has changed from\n          to https://10.0.0.10:2380.",
        "The member  has no leader.",
        "The data is in .",
        "etcd crashes on its data ().",
        "Then rerun with ``.",
        "  requorum recover --survivor --accept-loss",
        "It exited with status None.",
        "Owner: None",
        "Read /var/lib/None/member.",
    ],
)
def test_an_empty_value_is_found(text):
    assert find_flaws(text)[0].startswith("a value is empty")


@pytest.mark.parametrize(
    "text",
    [
        "Writes are lost.\nFurther loss: ",
        "Within the kept history: \nWrites are lost.",
        "cause     Its last errors are:\nnext      Rerun.",
        "Run:\n\nThen rerun.",
        "cause     It is down.\nnext\nreport    /reports",
    ],
)
def test_a_label_with_nothing_after_it_is_found(text):
    assert find_flaws(text)[0].startswith("nothing follows")


@pytest.mark.parametrize(
    "text",
    [
        f"{FINDING}\n\n{FINDING}",
        f"cause     [member-exits] etcd-0.example.com: {FINDING}\n          [member-exits] etcd-1.example.com: {FINDING}",
        f"found     {FINDING}\nnext      Raise it.\ncause     {' '.join(FINDING.split())}",
    ],
)
def test_a_repeated_paragraph_is_found(text):
    assert find_flaws(text)[0].startswith("a paragraph is repeated")


@pytest.mark.parametrize(
    "text",
    [
        f"cause     [member-exits] etcd-0.example.com, etcd-1.example.com: {FINDING}",
        "Data loss: None. The cluster has quorum.\nloss      None from this rollback.\nNone of them responds.",
        "          host    reachable  etcd state  data\n          etcd-1  yes        running     present",
        "next      Free space, then rerun. Run:\n            df -h\n          Unmask it. Free space, then rerun.",
        'Its last errors are:\n  {"msg":"failed","error":"expected , got None"}\n  main.main()',
        "Name its host with `--lost`, or use `--survivor`.",
    ],
)
def test_ordinary_messages_have_no_flaw(text):
    assert find_flaws(text) == []
