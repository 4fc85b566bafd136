"""Reach a member of a StatefulSet.

Transactions run in a temporary pod. It has a shell even if etcd's image has none, and a large answer does not count
against the member's memory limit a second time.
"""

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from typing import NamedTuple

from requorum.common.wording import lines
from requorum.etcd.api.client import MOST_LEASES, Creation, EtcdClient, Pair, parse_shortest_lease
from requorum.etcd.api.responses import Status
from requorum.remote.transactions import (
    HIDDEN_ERROR,
    KNOWN_ERRORS,
    QUOTED_INPUT,
    SECONDS,
    encode_creation,
    encode_lookup,
    encode_range,
    parse_pairs,
    read_failure,
)
from requorum.run.change import ChangeFailedError
from requorum.statefulset.access.etcdctl import Etcdctl, EtcdctlError
from requorum.statefulset.access.kubectl import last_error, run_in_member
from requorum.statefulset.access.shell import Exchange, PodShell
from requorum.statefulset.facts.objects import OWNER_LABEL

_FIRST_PAGE_KEYS = 16
_MAX_PAGE_KEYS = 2048
_PAGE_BYTES = 8 << 20
_MAX_ANSWER_BYTES = 1 << 32
_NETWORK_ADVICE = (
    f"The keys are read by a pod with the label {OWNER_LABEL}. Check that DNS works, and that no NetworkPolicy keeps "
    "such a pod from etcd's client port."
)


class _Answer(NamedTuple):
    output: Sequence[str] = ()
    error: str = ""


class PodClient(EtcdClient):
    def __init__(self, etcdctl: Etcdctl, open_pod: Callable[[], PodShell]) -> None:
        self._etcdctl = etcdctl
        self._open_pod = open_pod
        self._member = etcdctl.pod.name

    def read_range(self, start: bytes, end: bytes, revision: int = 0, *, values: bool = True) -> list[Pair]:
        pairs: list[Pair] = []
        limit = _FIRST_PAGE_KEYS
        with self._connect("json") as exchange:
            while True:
                answer = _send(exchange, encode_range(start, end, revision, limit, values=values))
                if answer.error:
                    break
                page = self._parse(answer)
                pairs += page
                if len(page) < limit:
                    break
                start = page[-1].key + b"\0"
                limit = _choose_next_limit(page)
        self._require_success(answer)
        return pairs

    def find_existing(self, keys: Sequence[bytes]) -> set[bytes]:
        with self._connect("json") as exchange:
            answer = _send(exchange, encode_lookup(keys))
        self._require_success(answer)
        return {pair.key for pair in self._parse(answer)}

    def find_ended_leases(self, leases: Collection[int]) -> set[int]:
        wanted = set(leases) - {0}
        if not wanted:
            return set()
        return wanted - {int(lease, 16) for lease in self._list_leases()}

    def read_shortest_lease(self) -> float | None:
        leases = self._list_leases()
        if len(leases) > MOST_LEASES:
            return None
        answers = [self._etcdctl.run("lease", "timetolive", "--", lease) for lease in leases]
        return parse_shortest_lease("".join(answers))

    def _list_leases(self) -> list[str]:
        heading, _, rest = self._etcdctl.run("lease", "list", seconds=SECONDS).partition("\n")
        listed = re.findall(r"^[-0-9a-f]{16,17}$", rest, re.MULTILINE)
        if heading != f"found {len(listed)} leases":  # kubectl can drop the end of the output.
            raise read_failure(self._member, "a list of leases", "an incomplete list")
        return listed

    def create(self, batches: Sequence[Sequence[Pair]]) -> Creation:
        with self._connect("simple") as exchange:
            for written, batch in enumerate(batches):
                answer = _send(exchange, encode_creation(batch))
                if "FAILURE" in answer.output:
                    return Creation(written)
                if "SUCCESS" not in answer.output:
                    return Creation(written, answer.error or "etcdctl gave no answer.")
        return Creation(len(batches))

    def compact(self, seconds: int) -> None:
        self._compact_to(self._etcdctl.revision(), seconds)

    def status(self) -> Status:
        return self._etcdctl.status()

    def move_leader(self, successor: int) -> None:
        self._etcdctl.run("move-leader", f"{successor:x}", seconds=20)

    def wait_for_compaction(self, seconds: int) -> None:
        self._compact_to(1, seconds)

    def remove_defragmented_file(self) -> None:
        # The images of the releases that need this all have `rm`.
        path = f"{self._etcdctl.settings.data_dir}/member/snap/db.tmp"
        result = run_in_member(self._etcdctl.kubectl, self._etcdctl.pod, "rm", "-f", "--", path)
        if result.exit != 0:
            raise ChangeFailedError(f"A leftover db.tmp could not be ruled out: {last_error(result.stderr)}")

    def defragment(self, seconds: int) -> None:
        self._etcdctl.run("defrag", seconds=seconds)

    def _compact_to(self, revision: int, seconds: int) -> None:
        try:
            self._etcdctl.run("compact", "--physical", str(revision), seconds=seconds)
        except EtcdctlError as error:
            if "has been compacted" not in error.found:
                raise

    @contextmanager
    def _connect(self, output_format: str) -> Iterator[Exchange]:
        """Yield a connection for `_send`. It is journaled, and its loss is raised, when the block ends normally."""
        words = ["txn", f"--write-out={output_format}"]
        with self._etcdctl.exchange(self._open_pod(), "transactions.sh", *words, seconds=SECONDS) as exchange:
            yield exchange
            exchange.write(b"\n")

    def _parse(self, answer: _Answer) -> list[Pair]:
        # etcdctl's warnings are JSON too.
        return parse_pairs(self._member, "".join(line for line in answer.output if line.startswith('{"header"')))

    def _require_success(self, answer: _Answer) -> None:
        if not answer.error:
            return
        failure = read_failure(self._member, "the requested keys", answer.error)
        if not answer.error.startswith("etcdserver"):
            failure.advice = lines(_NETWORK_ADVICE, failure.advice)
        raise failure


def _send(exchange: Exchange, transaction: str) -> _Answer:
    exchange.write(f"{len(transaction)}\n{transaction}".encode())
    output: list[str] = []
    for line in exchange.lines(_MAX_ANSWER_BYTES):
        if line == "exit 0":
            return _Answer(output)
        if re.fullmatch(r"exit \d+", line):
            break
        output.append(line)
    return _Answer(error=_find_known_error(output))


def _find_known_error(output: Sequence[str]) -> str:
    for line in reversed(output):
        if not re.search(QUOTED_INPUT, line) and (known := re.search(KNOWN_ERRORS, line)):
            return known[0]
    return HIDDEN_ERROR


def _choose_next_limit(page: Sequence[Pair]) -> int:
    """Let the pages grow gradually, since the size of the values is known only once they are read."""
    fitting = _PAGE_BYTES * len(page) // sum(pair.size for pair in page)
    return max(1, min(fitting, 4 * len(page), _MAX_PAGE_KEYS))
