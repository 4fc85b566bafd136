"""The login slots that the checks of several clusters share."""

import threading
from contextlib import ExitStack
from pathlib import Path

import pytest

from requorum.remote import jump_queue
from requorum.remote.jump_queue import MAX_LOGINS, shared_slot


def test_a_login_waits_for_a_slot_of_its_own_gateway(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(jump_queue, "_slots", tmp_path)

    def log_in(gateway: str, seconds: float) -> threading.Event:
        def run() -> None:
            with shared_slot(gateway, seconds):
                entered.set()

        entered = threading.Event()
        threading.Thread(target=run, daemon=True).start()
        return entered

    with ExitStack() as held:
        for _ in range(MAX_LOGINS):
            held.enter_context(shared_slot("a", 60))
        waiting = log_in("a", 60)
        assert log_in("b", 60).wait(10)
        assert log_in("a", 0.2).wait(10)
        assert not waiting.is_set()
    assert waiting.wait(10)
