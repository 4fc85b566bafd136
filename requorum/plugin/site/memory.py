"""The values that site steps keep for later steps and runs. The journal is their only store."""

import json
import threading
from collections.abc import Iterator, MutableMapping
from typing import Any

from requorum.audit.journal.file import Tail
from requorum.audit.journal.records import Remembered
from requorum.plugin.site.errors import SiteError, redact_site_text
from requorum.run.base_run import BaseRun
from requorum.run.site_history import history_of

LIMIT = 4096
"""The most characters of a name and its value in JSON."""


class Memory(MutableMapping[str, Any]):
    """A mapping from names to small JSON values, which all site steps and all runs of a recovery share.

    An assignment or a deletion is on disk when it returns. A run that changes nothing keeps it only until it ends.

    Example:
        memory["silence"] = answer["silenceID"]
    """

    def __init__(self, run: BaseRun) -> None:
        self._run = run
        self._tail = Tail(run.journal.path)
        self._lock = threading.Lock()  # The hosts of a parallel step share this object.
        self._texts = dict(history_of(run).memory)

    def _read(self) -> dict[str, str]:
        """Return each value in JSON, including what other processes have stored."""
        with self._lock:
            for entry in self._tail.new():
                if isinstance(entry.record, Remembered):
                    self._texts[entry.record.name] = entry.record.value
            return {name: text for name, text in self._texts.items() if text}

    def _store(self, name: str, text: str) -> None:
        if self._run.changes:
            step = self._run.step
            self._run.journal.add(Remembered(step, step.partition("[")[2].rstrip("]"), name, text))
        with self._lock:
            self._texts[name] = text

    def __getitem__(self, name: str) -> Any:
        return json.loads(self._read()[name])

    def __setitem__(self, name: str, value: Any) -> None:
        """Store a value. Raises SiteError if it cannot be stored."""
        if not isinstance(name, str) or not name.isprintable():
            raise SiteError(f"A name in `memory` must be a printable string. Found: {name!r}.")
        refusal = f"memory[{name!r}] was not stored"
        try:
            text = json.dumps(value, allow_nan=False)
        except (TypeError, ValueError) as error:
            raise SiteError(f"{refusal}, because its value is not JSON: {error}.") from None
        if len(name + text) > LIMIT:
            raise SiteError(f"{refusal}, because it has {len(name + text)} characters. The limit is {LIMIT}.")
        if json.loads(text) != value:
            raise SiteError(f"{refusal}, because JSON would change it. Use lists, and strings as keys.")
        if any(redact_site_text(shown) != shown for shown in (f"{name}: {text}", str(value))):
            raise SiteError(f"{refusal}, because it looks like a secret, and the journal and the report would show it.")
        self._store(name, text)

    def __delitem__(self, name: str) -> None:
        if name not in self:
            raise KeyError(name)
        self._store(name, "")

    def __iter__(self) -> Iterator[str]:
        return iter(self._read())

    def __len__(self) -> int:
        return len(self._read())
